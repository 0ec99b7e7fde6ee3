// The entry point for runtimes that have only fetch. Nothing that it loads may import a module of Node.
import { BaseClient } from "./client.js";
import { fetchNetwork } from "./network-fetch.js";
import type { Config } from "./transport.js";

export * from "./exports.js";

/** A client of one cluster. Create one and share it, so that it remembers which nodes have failed. */
export class Client extends BaseClient {
  constructor(config: Config) {
    super(config, fetchNetwork);
  }
}
