// Keeps a closed standard output or error from failing the jobs of a child.

import type { Writable } from "node:stream";
import { native } from "../../native";

/** Discards each stream once its reader has exited or its terminal has closed. */
export function tolerateClosedOutput(): void {
  discardWhenClosed(process.stdout, 1);
  discardWhenClosed(process.stderr, 2);
  native.watchOutputs();
}

/** An `error` listener would not do, because a write's callback or a pipeline would still fail. */
function discardWhenClosed(stream: Writable, descriptor: number): void {
  const write = stream._write.bind(stream);
  stream._write = (chunk, encoding, callback) =>
    write(chunk, encoding, (error?: NodeJS.ErrnoException | null) => {
      const isClosed = error?.code === "EPIPE" || error?.code === "EIO";
      if (isClosed) native.discardOutput(descriptor);
      callback(isClosed ? null : error);
    });

  // For more chunks than one system call takes, libuv polls the descriptor, and aborts the process
  // if that has become `/dev/null`.
  stream._writev &&= (chunks, callback) => {
    const buffers = chunks.map(({ chunk, encoding }) =>
      typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk,
    );
    stream._write(Buffer.concat(buffers), "buffer" as BufferEncoding, callback);
  };
}
