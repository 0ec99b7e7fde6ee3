// The entry point for Node. It is CommonJS, so that `require` and `import` get the same copy of each class.
import { BaseClient } from "./client.js";
import { nodeNetwork } from "./network-node.js";
import { useNodeTimers } from "./timers.js";
import type { Config } from "./transport.js";

export * from "./exports.js";

useNodeTimers(process.getBuiltinModule("node:timers"), process.getBuiltinModule("node:perf_hooks"));

/** A client of one cluster. Create one and share it, so that concurrent takes travel in one request. */
export class Client extends BaseClient {
  constructor(config: Config) {
    super(config, nodeNetwork);
  }
}
