// Names the platform of this process as napi does, such as `linux-x64-musl` or `darwin-arm64`.
import { readFileSync } from "node:fs";

/** Matches glibc's library in a memory map. Its name was `libc-2.N.so` until version 2.33. */
const GLIBC = /\/libc(\.so\.6|-2\.\d+\.so)/;

/**
 * Returns `true` if this process runs on glibc. The files on disk cannot tell, because a system can
 * have both glibc and musl.
 */
function usesGlibc(): boolean {
  try {
    return GLIBC.test(readFileSync("/proc/self/maps", "latin1"));
  } catch {
    // The report works without /proc, but is slow and can block on DNS lookups for open sockets.
    const report = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
    return report.header.glibcVersionRuntime !== undefined;
  }
}

/** @internal Returns the suffix of the native module and of the package for this platform. */
export function platformName(): string {
  const name = `${process.platform}-${process.arch}`;
  return process.platform === "linux" ? `${name}-${usesGlibc() ? "gnu" : "musl"}` : name;
}
