// Keeps credentials out of keys, which appear in the dashboard, the HTTP API, logs and state files.
import { InvalidError } from "../errors.js";
import { digest } from "./key.js";
import type { Visit } from "./visit.js";

/** A shorter value is an ID, and may equal another by chance. */
const MIN_LENGTH = 8;
/**
 * These always hold a credential. A field whose name only suggests one, such as X-Token-Subject or pageToken, may
 * repeat the account's ID, and that must not fail the request.
 */
const HEADERS = ["authorization", "x-api-key"];

/**
 * Returns the SHA-256 digest of a credential in hexadecimal, for use as a key, like Hashed in the Go middleware.
 * A missing or empty credential stays missing.
 */
export async function hashed(credential: string | null | undefined): Promise<string | undefined> {
  return credential ? digest(credential) : undefined;
}

/** Rejects a key with a part that the request has as a credential. Hashing it silently would make blocks miss. */
export function checkCredentials(key: string | string[], visit: Visit): void {
  const parts = typeof key === "string" ? [key] : key;
  for (const name of HEADERS) {
    const line = visit.header(name) ?? "";
    const token = line.slice(line.lastIndexOf(" ") + 1); // as in "Bearer TOKEN"
    if (!parts.some((part) => part.length >= MIN_LENGTH && (part === line || part === token))) continue;
    throw new InvalidError(
      `the key is the request's ${name}, which is a credential, and keys appear in the dashboard, the HTTP API, logs ` +
        "and state files: return hashed(key), or set plainKey: true if operators may see it",
    );
  }
}
