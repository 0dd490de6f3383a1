// The session of an App. It opens on first use, and keeps the process alive only while in use.

import { Client, optionFields } from "../client";
import { currentTestServer, optionsFor, type TestServer } from "../environment";
import { PinfoldError } from "../error";
import { clearTimeout, setTimeout } from "../host/timers";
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
  /** The queue and the settings that the client was opened for. */
  readonly purpose: string;
  /** The connection that has used the client last. */
  owner: symbol;
  /** The server of the test that the client was opened in, if it replaces the App's. */
  readonly testServer: TestServer | undefined;
}

/** How long closing waits for the submits that are under way, in milliseconds. */
const MAX_SUBMIT_WAIT_MS = 10_000;

/** Bounds the memory of a call that reads many jobs, each of which can have a large payload. */
const MAX_READ_WINDOW = 128;

/** The part of `inFlightLimit` for reading one job. Reads that fill the limit delay each other. */
const REQUESTS_PER_READ = 32;

/**
 * The sessions of all Apps. An App takes over an idle session of an equal App, so a development
 * server that evaluates a module again after each edit does not open a session each time.
 */
const sessions = new Set<Session>();

/** Closes the sessions that Apps have opened on the server of a test. */
export async function closeSessionsOn(testServer: TestServer): Promise<void> {
  await Promise.all([...sessions].filter((it) => it.testServer === testServer).map(closeSession));
}

function closeSession(session: Session): Promise<void> {
  sessions.delete(session);
  return session.client.close();
}

/** Runs the operations of a queue: a `Connection`, or the queue of a test mode. */
export type Endpoint = Pick<Connection, "root" | "request" | "identify">;

export class Connection {
  /** The root znode of the App's queue. */
  readonly root: string;
  /** The settings that the App was created with. */
  readonly configured: Target;
  /** The server of a test. It replaces both the App's settings and the environment. */
  override: TestServer | undefined;
  /** The queue of a test that uses no server. It receives every job. */
  testQueue: TestQueue | undefined;
  /** The App's retention periods, which each session compares with those of the workers. */
  readonly #periods: readonly number[] | undefined;
  readonly #token = Symbol("connection");
  readonly #submits = new Set<Promise<unknown>>();
  /** The latest session for each test's server, and for the App's own settings. */
  readonly #latest = new WeakMap<TestServer | Target, Session>();

  constructor(root: string, configured: Target, periods?: readonly number[]) {
    this.#periods = periods;
    this.root = root;
    this.configured = configured;
  }

  /** The queue that currently receives the App's calls. */
  get endpoint(): Endpoint {
    return this.testQueue ?? this;
  }

  /** The number of jobs that one call may read at once. */
  get readWindow(): number {
    const share = (this.configured.client.inFlightLimit ?? Infinity) / REQUESTS_PER_READ;
    return Math.max(1, Math.min(Math.floor(share), MAX_READ_WINDOW));
  }

  /** The server of the caller's test, unless the App has its own hosts and no `override`. */
  get #testServer(): TestServer | undefined {
    return this.override ?? (this.configured.hosts ? undefined : currentTestServer());
  }

  /** Returns the App's open session on a test's server, or else on its own servers. */
  #session(testServer: TestServer | undefined): Session | undefined {
    const latest = this.#latest.get(testServer ?? this.configured);
    return latest?.owner === this.#token && sessions.has(latest) ? latest : undefined;
  }

  /** Calls `operation` with the client, and keeps the process alive until it has settled. */
  async use<Result>(operation: (client: Client) => Promise<Result>): Promise<Result> {
    const session = this.#open();
    if (session.users++ === 0) session.client.ref();
    try {
      return await operation(session.client);
    } finally {
      // A client that is closing must keep the process alive until it has closed.
      if (--session.users === 0 && sessions.has(session)) session.client.unref();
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
    const hosts = (this.#testServer ?? this.configured).hosts || process.env.PINFOLD_HOSTS;
    return native.queueIdentity(hosts ?? "", this.root);
  }

  hasSameQueue(other: Connection): boolean {
    return other === this || other.identify() === this.identify();
  }

  /** Calls `operation` with a new client, and closes that client afterwards. */
  async useSeparate<Result>(operation: (client: Client) => Promise<Result>): Promise<Result> {
    const client = this.#openClient(this.#testServer);
    try {
      return await operation(client);
    } finally {
      await client.close();
    }
  }

  /** Makes `closeAfterSubmits` wait for `submit`. */
  delayClose<Result>(submit: Promise<Result>): Promise<Result> {
    this.#submits.add(submit);
    return submit.finally(() => this.#submits.delete(submit));
  }

  /** Waits a limited time for the submits that are under way, and closes the session. */
  async closeAfterSubmits(): Promise<void> {
    let [timer, isLate]: [NodeJS.Timeout | undefined, boolean] = [undefined, false];
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, MAX_SUBMIT_WAIT_MS);
    }).then(() => (isLate = true));
    while (this.#submits.size > 0 && !isLate) {
      await Promise.race([Promise.allSettled(this.#submits), late]);
    }
    clearTimeout(timer);
    await this.close();
  }

  /** Closes the sessions, except those of concurrent tests. The next call opens another one. */
  async close(): Promise<void> {
    const own = new Set([this.#session(undefined), this.#session(this.#testServer)]);
    await Promise.all([...own].map((session) => session && closeSession(session)));
  }

  /** Returns the servers and the client options, in the form that `pinfold work` reads. */
  describe(): object {
    const { hosts = "", client } = this.configured;
    const described = native.describeOptions(optionFields(hosts, client), process.env);
    if (typeof described !== "string") throw PinfoldError.fromNative(described);
    return JSON.parse(described) as object;
  }

  #open(): Session {
    const testServer = this.#testServer;
    const current = this.#session(testServer);
    // A client does not recover from rejected credentials, but their file may have been corrected.
    if (current?.client.state === "auth_failed") void closeSession(current);
    else if (current) return current;

    const [purpose, owner] = [this.#purpose(testServer), this.#token];
    const isIdle = (it: Session): boolean =>
      it.purpose === purpose && it.users === 0 && it.client.state === "connected";
    const session = [...sessions].find((it) => it.testServer === testServer && isIdle(it)) ?? {
      client: this.#openClient(testServer),
      users: 0,
      purpose,
      owner,
      testServer,
    };
    session.owner = owner;
    if (!sessions.has(session)) this.#expectRetention(session.client);
    sessions.add(session);
    this.#latest.set(testServer ?? this.configured, session);
    return session;
  }

  #target(testServer: TestServer | undefined): Target {
    if (!testServer) return this.configured;
    const own = testServer === this.override ? {} : this.configured.client;
    return { hosts: testServer.hosts, client: optionsFor(testServer, own) };
  }

  /** Returns a text that is equal for two Apps if their clients would be. */
  #purpose(testServer: TestServer | undefined): string {
    const { hosts = "", client } = this.#target(testServer);
    const variables = Object.entries(process.env).filter(([name]) => name.startsWith("PINFOLD_"));
    const settings = [
      this.root,
      this.#periods,
      optionFields(hosts, client),
      testServer ? null : variables,
    ];
    return JSON.stringify(settings, (_, value) => (typeof value === "bigint" ? `${value}` : value));
  }

  #expectRetention({ inbox }: Client): void {
    if (!this.#periods) return;
    const [args, ignore] = [[this.root, ...this.#periods], (): void => {}];
    // The caller's own operation reports a client that cannot be used.
    inbox
      .recipe("task_queue_expect_retention", () => args, ignore, undefined, SIGNAL)
      .catch(ignore);
  }

  #openClient(testServer: TestServer | undefined): Client {
    const { hosts = "", client } = this.#target(testServer);
    const [options, env] = [{ ...client, renewSession: true }, testServer ? null : process.env];
    return Client.openWith(hosts, options, env, true);
  }
}
