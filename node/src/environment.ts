// The options of a client that is created from the environment.

import type { ClientOptions } from "./vocabulary";

/** @internal The server of a running test, and the options that its clients need. */
export interface TestServer {
  readonly hosts: string;
  readonly client: ClientOptions | undefined;
}

/** The options that only make sense for the application's own servers. */
const SECURITY_OPTION = /^(auth|defaultAcl|sasl|tls)/;

let findTestServer: () => TestServer | undefined = () => undefined;

/** @internal Redirects `Client.fromEnv` and Apps without hosts to the server from `find`. */
export function redirectClients(find: () => TestServer | undefined): void {
  findTestServer = find;
}

/** @internal Returns the server of the caller's test, if a test is running. */
export function currentTestServer(): TestServer | undefined {
  return findTestServer();
}

/** @internal Returns the options for a test's server, with those of `given` that suit it. */
export function optionsFor(server: TestServer, given: ClientOptions): ClientOptions {
  const kept = Object.entries(given).filter(
    ([name, value]) => value !== undefined && !SECURITY_OPTION.test(name),
  );
  return { ...server.client, ...Object.fromEntries(kept) };
}

/** @internal Returns the hosts and options for `fromEnv`, and the variables that complete them. */
export function resolveOptions(
  hosts: string,
  given: ClientOptions,
): [hosts: string, options: ClientOptions, env: object | null] {
  const options = { ...given, renewSession: given.renewSession ?? true };
  const server = findTestServer();
  return server ? [server.hosts, optionsFor(server, options), null] : [hosts, options, process.env];
}
