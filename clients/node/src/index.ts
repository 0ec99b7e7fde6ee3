export * from "./client.js";
export * from "./errors.js";
export * from "./middleware.js";
export type { Config } from "./transport.js";
