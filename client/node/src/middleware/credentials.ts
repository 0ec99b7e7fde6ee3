// Keeps credentials out of keys, which appear in the dashboard, the HTTP API, logs and state files.
import { InvalidError } from "../errors.js";
import { digest } from "./key.js";
import type { Visit } from "./visit.js";

/** A shorter value is an ID, and may equal another by chance. */
const MIN_LENGTH = 8;
/** The names of the embedded middleware, and those of the usual session cookies. */
const NAME =
  /accesskey|apikey|authorization|cookie|password|secret|session|subscriptionkey|token|sessid$|^(connect)?sid$/i;

/**
 * Returns the SHA-256 digest of a credential in hexadecimal, for use as a key, like Hashed in the Go middleware.
 * A missing or empty credential stays missing.
 */
export async function hashed(credential: string | null | undefined): Promise<string | undefined> {
  return credential ? digest(credential) : undefined;
}

/** Rejects a key with a part that the request has as a credential. Hashing it silently would make blocks miss. */
export function checkCredentials(key: string | string[], visit: Visit): void {
  for (const part of typeof key === "string" ? [key] : key) {
    if (part.length < MIN_LENGTH) continue;
    const fields: string[][] = visit.query ? [...new URLSearchParams(visit.query)] : [];
    for (const [name, value] of visit.headers()) {
      if (typeof value !== "string" || !value.includes(part)) continue;
      fields.push([name, value], [name, value.slice(value.lastIndexOf(" ") + 1)]); // as in "Bearer TOKEN"
      if (name === "cookie") fields.push(...value.split(";").map((cookie) => cookie.trim().split(/="?([^"]*)/)));
    }
    const [name] = fields.find(([field = "", value]) => value === part && NAME.test(field.replace(/[-_.]/g, ""))) ?? [];
    if (name === undefined) continue;
    throw new InvalidError(
      `the key is the request's ${JSON.stringify(name.slice(0, 80))}, which seems to be a credential, and keys ` +
        "appear in the dashboard, the HTTP API, logs and state files: return hashed(key), or set plainKey: true if " +
        "operators may see it",
    );
  }
}
