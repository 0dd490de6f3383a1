// The session of an App. It opens on first use, and keeps the process alive only while in use.

import { Client, optionFields } from "../client";
import { PinfoldError } from "../error";
import { SIGNAL } from "../inbox";
import { type NativeValue, native } from "../native";
import type { WaitOptions } from "../recipes/hold";
import type { ClientOptions } from "../vocabulary";
import type { TestQueue } from "./test-queue";

/** The servers to connect to, and the options of the client. */
export interface Target {
  readonly hosts: string | undefined;
  readonly client: ClientOptions;
}

/** An open client, and the number of calls and workers that are using it. */
interface Session {
  readonly client: Client;
  users: number;
}

/** Runs the operations of a queue: a `Connection`, or the queue of a test mode. */
export type Endpoint = Pick<Connection, "root" | "request" | "identify">;

export class Connection {
  /** The root znode of the App's queue. */
  readonly root: string;
  /** The settings that the App was created with. */
  readonly configured: Target;
  /** The server of a test. It replaces both the App's settings and the environment. */
  override: Target | undefined;
  /** The queue of a test that uses no server. It receives every job. */
  testQueue: TestQueue | undefined;
  #session: Session | undefined;
  /** The App's retention periods, which each session compares with those of the workers. */
  readonly #periods: readonly bigint[] | undefined;

  constructor(root: string, configured: Target, periods?: readonly bigint[]) {
    this.#periods = periods;
    this.root = root;
    this.configured = configured;
  }

  /** The queue that currently receives the App's calls. */
  get endpoint(): Endpoint {
    return this.testQueue ?? this;
  }

  /** Calls `operation` with the client, and keeps the process alive until it has settled. */
  async use<Result>(operation: (client: Client) => Promise<Result>): Promise<Result> {
    const session = this.#open();
    if (session.users++ === 0) session.client.ref();
    try {
      return await operation(session.client);
    } finally {
      // A client that is closing must keep the process alive until it has closed.
      if (--session.users === 0 && session === this.#session) session.client.unref();
    }
  }

  /** Runs an operation of the queue that is safe to repeat, again if the session expires. */
  request<Value>(
    operation: string,
    args: readonly unknown[],
    decode: (value: NativeValue) => Value,
    options: WaitOptions | undefined,
  ): Promise<Value> {
    return this.use(async ({ inbox }) => {
      const send = (): Promise<Value> =>
        inbox.recipe(operation, () => [this.root, ...args], decode, options, SIGNAL);
      try {
        return await send();
      } catch (error) {
        if (!(error instanceof PinfoldError) || error.codeName !== "SESSION_EXPIRED") throw error;
        return await send();
      }
    });
  }

  /** Returns the servers and the absolute path of the queue, in a form that can be compared. */
  identify(): string {
    const hosts = (this.override ?? this.configured).hosts || process.env.PINFOLD_HOSTS;
    const [servers = "", ...prefix] = (hosts || "127.0.0.1:2181").split("/");
    const addresses = servers.replaceAll(" ", "").replaceAll("localhost", "127.0.0.1").split(",");
    return [addresses.sort(), ...prefix, ...this.root.split("/")].filter(Boolean).join("/");
  }

  /** Calls `operation` with a new client, and closes that client afterwards. */
  async useSeparate<Result>(operation: (client: Client) => Promise<Result>): Promise<Result> {
    const client = this.#openClient();
    try {
      return await operation(client);
    } finally {
      await client.close();
    }
  }

  /** Closes the session. The next call opens another one. */
  async close(): Promise<void> {
    const session = this.#session;
    this.#session = undefined;
    await session?.client.close();
  }

  /** Returns the servers and the client options, in the form that `pinfold work` reads. */
  describe(): object {
    const { hosts = "", client } = this.configured;
    const described = native.describeOptions(optionFields(hosts, client), process.env);
    if (typeof described !== "string") throw PinfoldError.fromNative(described);
    return JSON.parse(described) as object;
  }

  #open(): Session {
    // A client does not recover from rejected credentials, but their file may have been corrected.
    if (this.#session?.client.state === "auth_failed") void this.close();
    if (!this.#session) {
      this.#session = { client: this.#openClient(), users: 0 };
      this.#expectRetention(this.#session.client);
    }
    return this.#session;
  }

  #expectRetention({ inbox }: Client): void {
    if (!this.#periods) return;
    const [args, ignore] = [[this.root, ...this.#periods], (): void => {}];
    // The caller's own operation reports a client that cannot be used.
    inbox.recipe("task_queue_expect_retention", () => args, ignore, undefined, SIGNAL).catch(ignore);
  }

  #openClient(): Client {
    const { hosts = "", client } = this.override ?? this.configured;
    const [options, env] = [{ ...client, renewSession: true }, this.override ? null : process.env];
    return Client.openWith(hosts, options, env);
  }
}
