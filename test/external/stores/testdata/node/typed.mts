// This file must compile with the installed archive.
import { rateLimit, type Store } from "express-rate-limit";
import { Client, ExpressRateLimitStore } from "jatah";

const store: Store = new ExpressRateLimitStore({ client: new Client({ addresses: ["127.0.0.1:1"] }), prefix: "shop:" });
rateLimit({ store });
