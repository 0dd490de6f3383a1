// The socket between a child and `pinfold work`. Each frame is one line of JSON.

import { Socket } from "node:net";

/** Node marks inherited descriptors close-on-exec when it starts, so subprocesses do not get it. */
const DESCRIPTOR = 3;

export interface StartFrame {
  readonly type: "start";
  readonly run: number;
  readonly id: string;
  readonly name: string;
  readonly payload: string;
  readonly attempt: number;
  readonly token: bigint;
  readonly metadata?: Readonly<Record<string, string>>;
  readonly max_attempts: number;
  readonly submitted_at_ms: number;
  /** Whether the supervisor expects a `started` frame before the handler is called. */
  readonly confirm?: boolean;
}

export interface CancelFrame {
  readonly type: "cancel";
  readonly run: number;
  readonly reason: string;
}

export class Channel {
  readonly #socket = new Socket({ fd: DESCRIPTOR, readable: true, writable: true });

  /** Opens the socket. Throws if the process was not started by `pinfold work`. */
  constructor(onClose: () => void) {
    // An error closes the socket.
    this.#socket.on("error", () => {}).on("close", onClose);
  }

  listen(onFrame: (frame: StartFrame | CancelFrame) => void): void {
    let partial = "";
    // `node:readline` would also split at U+2028 and U+2029, which JSON does not escape.
    this.#socket.setEncoding("utf8").on("data", (text: string) => {
      const lines = text.split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      for (const line of lines) onFrame(parseFrame(line));
    });
  }

  /**
   * Resolves once the frame has been written. Unless the socket's buffer is full, the write happens
   * during the call, so the frame arrives even if the event loop is blocked afterwards.
   */
  send(frame: { readonly type: string; readonly [field: string]: unknown }): Promise<void> {
    const line = `${JSON.stringify(frame)}\n`;
    return new Promise((resolve) => this.#socket.write(line, () => resolve()));
  }
}

function parseFrame(line: string): StartFrame | CancelFrame {
  const frame = JSON.parse(line);
  // A token has 64 bits, which `JSON.parse` would round. The pattern cannot match inside a string,
  // where quotes are escaped.
  if (frame.type === "start") frame.token = BigInt(/"token":\s*(-?\d+)/.exec(line)?.[1] ?? 0);
  return frame;
}
