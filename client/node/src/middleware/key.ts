import { type Key, LONE_SURROGATE, MAX_KEY_BYTES } from "../validate.js";

/**
 * Replaces an overlong key of one part by its digest, as the embedded Go middleware does, so that both count a
 * visitor under the same key. It returns anything else unchanged, even if it is invalid.
 */
export function shortened(key: Key | null | undefined): Key | null | undefined | Promise<Key> {
  const part: unknown = Array.isArray(key) && key.length === 1 ? key[0] : key;
  // A UTF-16 unit takes at most 3 bytes, so most keys need not be encoded.
  if (typeof part !== "string" || part.length < MAX_KEY_BYTES / 4 || LONE_SURROGATE.test(part)) return key;
  return new TextEncoder().encode(part).length > MAX_KEY_BYTES ? digest(part).then((hex) => ["sha256", hex]) : key;
}

/** Returns the SHA-256 in hexadecimal. It uses Web Crypto, because edge runtimes lack Node's own module. */
export async function digest(text: string): Promise<string> {
  const sum = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text)));
  return Array.from(sum, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
