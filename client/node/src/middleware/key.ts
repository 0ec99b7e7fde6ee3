import { type Key, LONE_SURROGATE, MAX_KEY_BYTES } from "../validate.js";

/**
 * Replaces an overlong key of one part by its digest, as the embedded Go middleware does, so that both count a
 * visitor under the same key. It returns anything else unchanged, even if it is invalid.
 */
export function shortened(key: Key | null | undefined): Key | null | undefined | Promise<Key> {
  const part: unknown = Array.isArray(key) && key.length === 1 ? key[0] : key;
  // A UTF-16 unit takes at most 3 bytes, so most keys need not be encoded.
  if (typeof part !== "string" || part.length < MAX_KEY_BYTES / 4 || LONE_SURROGATE.test(part)) return key;
  const bytes = new TextEncoder().encode(part);
  return bytes.length > MAX_KEY_BYTES ? digestKey(bytes) : key;
}

/** Uses Web Crypto, because edge runtimes lack Node's own module. */
async function digestKey(bytes: BufferSource): Promise<Key> {
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  return ["sha256", Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("")];
}
