// Makes forged CORS preflights count, while real ones cost no token and no call to a node.
//
// Only the response tells the two apart. So the preflights of an address take turns, and one that no CORS handler has
// answered is paid for before the next may run. The first is paid for twice, which covers the last one, for which
// nobody will pay. A preflight that gets no turn pays in advance.
import { sleep } from "../clock.js";
import { monotonic } from "../timers.js";
import type { TakeBody } from "../validate.js";
import { Table } from "./table.js";
import type { Verdict } from "./verdict.js";

const TRIES = 400;
const PAUSE_MS = 5;
/** A turn lapses, because an edge runtime may drop a request without running the rest of its code. */
const TURN_MS = 60_000;
/** The longest body of an answer to a preflight. Some CORS handlers write "OK". */
export const MAX_ANSWER_BYTES = 16;

/**
 * Reports whether a CORS handler has answered, or the application behind a proxy is down. Access-Control-Allow-Origin
 * is no sign, because many applications add it to all responses. A CORS handler that refuses the origin sends only
 * Vary. A router that answers OPTIONS itself sends Allow, and often the methods as the body too.
 */
export function isFree(status: number, header: (name: string) => unknown, bytes: number): boolean {
  const allows = (header("access-control-allow-methods") ?? header("access-control-allow-headers")) != null;
  const varies = /access-control-request-/i.test(String(header("vary")));
  const answers = header("allow") != null || ((allows || varies) && bytes <= MAX_ANSWER_BYTES);
  return (answers && status < 300) || (status >= 502 && status <= 504);
}

/** The preflights of one address. Only the holder of the turn changes it. */
interface Account {
  opened: number;
  /** When the current turn lapses, on the clock of monotonic(). */
  busyUntil: number;
  /** The take for the last preflight, unless that was free. */
  unanswered?: TakeBody;
  /** How many times that take is still to be made. */
  owed: number;
}

/** Holds the addresses that have a preflight in flight, or whose last one was not free. */
export class Preflights {
  readonly #accounts = new Table<Account>((account) => account.opened);

  /** Decides a preflight. pay makes a take, and never fails. */
  async admit(address: string, take: TakeBody, pay: (take: TakeBody) => Promise<Verdict>): Promise<Verdict> {
    let account = this.#account(address);
    for (let tries = 1; account.busyUntil > monotonic(); tries++) {
      const probablyForged = account.unanswered && account.owed === 0; // but a debt comes first
      if (probablyForged || tries === TRIES) {
        const verdict = await pay(take);
        return verdict.denial ? verdict : { settle() {} };
      }
      await sleep(PAUSE_MS);
      account = this.#account(address);
    }
    account.busyUntil = monotonic() + TURN_MS;
    for (; account.unanswered && account.owed > 0; account.owed--) {
      const verdict = await pay(account.unanswered);
      if (verdict.denial) {
        account.busyUntil = 0;
        return verdict;
      }
    }
    return {
      settle: (free) => {
        if (free) this.#accounts.delete(address);
        else Object.assign(account, { owed: account.unanswered ? 1 : 2, unanswered: take, busyUntil: 0 });
      },
    };
  }

  #account(address: string): Account {
    const account = this.#accounts.get(address) ?? { opened: monotonic(), busyUntil: 0, owed: 0 };
    this.#accounts.set(address, account);
    return account;
  }
}
