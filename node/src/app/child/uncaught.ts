// Listens for uncaught errors without changing what the application's own listeners decide.

/** The listener that `node:domain`, once it is loaded, adds to any other. It handles no error. */
const DOMAIN_LISTENER = "domainUncaughtExceptionClear";

/**
 * Listens for uncaught errors, and returns a function that stops listening.
 *
 * A library such as Sentry only ends the process if it finds no other listener. If the application
 * has a listener, ours is therefore absent for each error that `isOurs` does not select.
 */
export function onUncaughtError(
  handle: (error: unknown, hasOwnListener: boolean, origin: string) => void,
  isOurs: (error: unknown) => boolean = () => false,
): () => void {
  const hasOwnListener = (): boolean =>
    process
      .listeners("uncaughtException")
      .some((it) => it !== listener && it.name !== DOMAIN_LISTENER);

  const listener = (error: unknown, origin: string): void => {
    const hasOnlyDomain = !hasOwnListener() && process.listenerCount("uncaughtException") > 1;
    if (hasOnlyDomain && origin === "unhandledRejection") {
      // Libraries load `node:domain` unasked. Their jobs can succeed despite such a rejection, and
      // a failure would repeat them.
      console.error("pinfold: unhandled rejection:", error);
    } else {
      handle(error, hasOwnListener(), origin);
    }
  };

  // Restore only what we have removed. A library such as Jasmine also removes it, for a while.
  let isSetAside = false;
  const restore = (): void => {
    if (isSetAside) process.on("uncaughtException", listener);
    isSetAside = false;
  };

  // Node calls a monitor before the listeners.
  const monitor = (error: unknown): void => {
    // This error can precede the tick that follows the previous one.
    restore();
    if (isOurs(error) || !hasOwnListener()) return;
    isSetAside = process.listeners("uncaughtException").includes(listener);
    process.off("uncaughtException", listener);
    process.nextTick(restore);
  };

  process.on("uncaughtException", listener).on("uncaughtExceptionMonitor", monitor);
  return () => {
    isSetAside = false;
    process.off("uncaughtException", listener).off("uncaughtExceptionMonitor", monitor);
  };
}
