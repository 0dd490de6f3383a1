import type { DataLike } from "../argument";
import * as argument from "../argument";
import type { Client } from "../client";
import type { PinfoldError } from "../error";
import { Inbox, SIGNAL } from "../inbox";
import { jsonable } from "../json";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { EventStream } from "../stream";
import type { ElectionLayout, Leader, Participant, RecipeEvent } from "../vocabulary";
import { end, follow } from "./followed";
import { type AcquireOptions, Hold } from "./hold";

/** Options of `LeaderElection`. */
export interface ElectionOptions {
  /** How the candidates are named, for an election among programs of other libraries too. */
  readonly layout?: ElectionLayout | undefined;
  /**
   * 0 to 999: whenever the lead is free it goes to the highest of those that wait. All candidates
   * have to have one, or none of them. Default: none.
   */
  readonly priority?: number | undefined;
}

const ELECTION: argument.Names<ElectionOptions> = { layout: 1, priority: 1 };

/** Elects one leader among the clients that campaign on the same znode. */
export class LeaderElection {
  readonly #inbox: Inbox;
  readonly #path: string;
  readonly #layout: ElectionLayout | undefined;
  readonly #priority: number | undefined;

  /** `path` is made when it is missing. */
  constructor(client: Client, path: string, options?: ElectionOptions) {
    this.#inbox = Inbox.of(client);
    this.#path = path;
    const { layout, priority } = argument.options("options", options, ELECTION);
    this.#layout = argument.choice("layout", layout);
    this.#priority = priority;
  }

  /**
   * Stands as a candidate; resolves when this client leads. `data` is what others see of it.
   * Aborting the signal of the options withdraws the candidate.
   */
  campaign(data?: DataLike, options?: Pick<AcquireOptions, "signal">): Promise<Leadership> {
    const args = this.#candidate(data);
    return this.#inbox.recipe("election_campaign", args, this.#won, options, SIGNAL);
  }

  /**
   * Leads again and again: each `Leadership` as a new candidate, also after the session's end, on
   * the client's next one; write by its `write`. The one before is resigned when the next is asked
   * for, and when the loop is left. Ends with the client. Work that rejects when its signal aborts
   * must not end the loop:
   *
   *     for await (const term of election.terms("web-1")) {
   *       await work(term.signal).catch((error) => {
   *         if (!term.signal.aborted) throw error;
   *       });
   *     }
   */
  async *terms(
    data?: DataLike,
    options?: Pick<AcquireOptions, "signal">,
  ): AsyncGenerator<Leadership, void, undefined> {
    argument.options("options", options, SIGNAL);
    const inbox = this.#inbox;
    const terms = await inbox.recipe("election_terms", this.#candidate(data), (value) => value);
    const next = (): unknown[] => [terms[1]];
    try {
      for (;;) {
        const term = await inbox.recipe("election_next_term", next, this.#won, options, SIGNAL);
        try {
          yield term;
        } finally {
          term.stopWork();
        }
      }
    } catch (error) {
      if ((error as PinfoldError).codeName !== "CLOSED") throw error;
    } finally {
      await end(inbox, terms[1] as number, "election_end_terms");
    }
  }

  /** Who leads, or null. */
  leader(): Promise<Leader | null> {
    return this.#inbox.recipe("election_leader", () => this.#place(), record.leader);
  }

  /** Who leads and who waits, in their order. */
  candidates(): Promise<Participant[]> {
    return this.#inbox.recipe("election_candidates", () => this.#place(), record.participants);
  }

  /**
   * Who leads, now and after each change; the token is 0 while nobody does. Changes that follow
   * each other fast may be skipped, the latest never is.
   */
  observe(): Promise<EventStream<Leader>> {
    const leader = ({ payload, token }: RecipeEvent): Leader => jsonable({ data: payload, token });
    return follow(this.#inbox, "election_observe", "election_ignore", () => this.#place(), leader);
  }

  readonly #won = (value: NativeValue): Leadership => new Leadership(this.#inbox, value);

  #candidate(data: DataLike = ""): () => unknown[] {
    return () => [
      argument.text("path", this.#path),
      argument.bytes("data", data),
      this.#layout,
      this.#priority === undefined ? undefined : argument.uint32("priority", this.#priority),
    ];
  }

  #place(): unknown[] {
    return [argument.text("path", this.#path), this.#layout];
  }
}

/** A won election; it holds until `signal` aborts, which is before the server could expire us. */
export class Leadership extends Hold {
  /** @internal */
  constructor(inbox: Inbox, value: NativeValue) {
    super(inbox, value, "election_resign");
  }

  /** Gives the leadership up; resolves when the next candidate can lead. */
  resign(): Promise<void> {
    return this.release();
  }
}
