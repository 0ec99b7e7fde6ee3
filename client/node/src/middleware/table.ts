const MAX_ENTRIES = 10_000;
const MAX_NAME_CHARS = 256;
// No valid key, plan or path contains a lone surrogate, so none can pass for a joined name or a digest.
const SEPARATOR = "\ud800";
const DIGEST_MARK = "\ud801";
/** Below 2^26, so that the product of two residues is exact. */
const PRIME = 67_108_859;
const BASES = Array.from({ length: 3 }, () => Math.floor(Math.random() * PRIME));

/** A map whose memory is bounded, although visitors choose the names. */
export class Table<T> {
  readonly #entries = new Map<string, T>();
  readonly #priority: (value: T) => number;

  /** A full table evicts the quarter of its entries with the lowest priority. */
  constructor(priority: (value: T) => number) {
    this.#priority = priority;
  }

  get(name: string): T | undefined {
    return this.#entries.size > 0 ? this.#entries.get(bounded(name)) : undefined;
  }

  delete(name: string): void {
    if (this.#entries.size > 0) this.#entries.delete(bounded(name));
  }

  set(name: string, value: T): void {
    let id = bounded(name);
    if (!this.#entries.has(id)) {
      if (this.#entries.size >= MAX_ENTRIES) this.#evict();
      id = JSON.parse(JSON.stringify(id)); // a copy, because a substring keeps its whole URL or header in memory
    }
    this.#entries.set(id, value);
  }

  #evict(): void {
    const entries = Array.from(this.#entries, ([id, value]) => ({ id, priority: this.#priority(value) }));
    entries.sort((a, b) => a.priority - b.priority);
    for (const { id } of entries.slice(0, MAX_ENTRIES / 4)) this.#entries.delete(id);
  }
}

/** Returns one name for several parts. */
export function joined(parts: string | readonly unknown[]): string {
  return typeof parts === "string" ? parts : parts.join(SEPARATOR);
}

/**
 * Replaces a long name by its digest. Edge runtimes have no synchronous SHA-256, so this is a polynomial hash. Its
 * bases are random, so that a visitor cannot prepare a collision.
 */
function bounded(name: string): string {
  if (name.length <= MAX_NAME_CHARS) return name;
  const hashes = BASES.map((base) => {
    let hash = 1;
    for (let i = 0; i < name.length; i++) {
      hash = hash * base + name.charCodeAt(i);
      hash -= Math.floor(hash / PRIME) * PRIME; // % is slow beyond 32 bits
    }
    return hash;
  });
  return DIGEST_MARK + hashes.join();
}
