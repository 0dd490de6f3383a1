import { debuglog } from "node:util";
import { queueMicrotask } from "./host/timers";
import { native } from "./native";
import { LOG_LEVEL_NAMES, LOG_LEVEL_VALUES, type LogLevel } from "./vocabulary";

/** A log record from one of the clients, recipes or embedded servers in this process. */
export interface LogRecord {
  readonly level: LogLevel;
  /** The component that logged the record, such as `client`, `recipes` or `server`. */
  readonly source: string;
  /** A human-readable description of the event. */
  readonly message: string;
}

type Listener = (record: LogRecord) => void;

/** The registered listeners, each with the most verbose level that it receives. */
const listeners = new Map<Listener, number>();
const log = native.listen(dispatch);
updateLevel();

function updateLevel(): void {
  log.setLevel(Math.max(0, ...listeners.values()));
}

function dispatch(): void {
  for (let next = log.next(); next; next = log.next()) publish(...next);
}

/** @internal Logs an error that the application has no other way to receive. */
export function logError(message: string): void {
  publish(LOG_LEVEL_VALUES.error, "recipes", message, true);
}

function publish(level: number, source: string, message: string, isShownByDefault: boolean): void {
  // Without a listener, any other record was meant for a listener that has been removed.
  if (listeners.size === 0 && isShownByDefault) process.emitWarning(message, "PinfoldWarning");
  const record = { level: LOG_LEVEL_NAMES[level] as LogLevel, source, message };
  for (const [listener, maxLevel] of listeners) {
    // Run each listener in its own microtask. If one listener throws, the other listeners still
    // receive the record.
    if (level <= maxLevel) queueMicrotask(() => listener(record));
  }
}

/** @internal Registers a listener for future log records. Returns a function that removes it. */
export function listen(level: LogLevel, listener: Listener): () => void {
  listeners.set(listener, LOG_LEVEL_VALUES[level]);
  updateLevel();
  return () => {
    listeners.delete(listener);
    updateLevel();
  };
}

const debug = debuglog("pinfold");
if (debug.enabled) {
  listen("debug", ({ level, source, message }) => debug("%s %s: %s", level, source, message));
}
