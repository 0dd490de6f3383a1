import { Anchor } from "./anchor";
import * as argument from "./argument";
import { Controls } from "./controls";
import { PinfoldError } from "./error";
import { type NativeServer, native } from "./native";
import { SERVER_DEFAULTS, type ServerOptions } from "./vocabulary";

/**
 * A real server inside this process, for tests and for small applications. It runs on its own
 * threads and keeps the process alive until it is stopped.
 */
export class Server extends Controls {
  /** "host:port": what a client's `hosts` takes. */
  readonly address: string;
  readonly #native: NativeServer;
  readonly #anchor = new Anchor(this);
  #stopped: Promise<void> | undefined;

  private constructor(server: NativeServer) {
    super();
    this.#native = server;
    this.address = server.address();
  }

  /** Starts a server; resolves when it accepts connections. Rejects with SERVER. */
  static async start(options?: ServerOptions): Promise<Server> {
    const { listen, dataDir, tickTimeMs, properties } = argument.options(
      "options",
      options,
      SERVER_DEFAULTS,
    );
    const server = await native.startServer(
      listen == null ? null : argument.text("listen", listen),
      dataDir == null ? null : argument.text("dataDir", dataDir),
      argument.uint32("tickTimeMs", tickTimeMs ?? SERVER_DEFAULTS.tickTimeMs),
      argument.properties("properties", properties ?? {}),
    );
    if (Array.isArray(server)) throw PinfoldError.fromNative(server);
    return new Server(server);
  }

  /** Stops it in order; resolves when its data are on the disk. Idempotent. */
  stop(): Promise<void> {
    this.#stopped ??= this.#native.stop().then((error) => {
      this.#anchor.release();
      if (error) throw PinfoldError.fromNative(error);
    });
    return this.#stopped;
  }

  /** @internal */
  protected override async control(name: string, args: () => (bigint | number)[]): Promise<void> {
    const error = await this.#native.call(name, args().map(BigInt));
    if (error) throw PinfoldError.fromNative(error);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
