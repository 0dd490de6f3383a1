// The session of an App. It opens on first use, and keeps the process alive only while in use.

import { Client, optionFields } from "../client";
import { PinfoldError } from "../error";
import { native } from "../native";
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

  constructor(root: string, configured: Target) {
    this.root = root;
    this.configured = configured;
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
    this.#session ??= { client: this.#openClient(), users: 0 };
    return this.#session;
  }

  #openClient(): Client {
    const { hosts = "", client } = this.override ?? this.configured;
    const [options, env] = [{ ...client, renewSession: true }, this.override ? null : process.env];
    return Client.openWith(hosts, options, env);
  }
}
