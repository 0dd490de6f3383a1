// The payloads and handlers of the tasks. The variable BENCH_CASE selects one of `CASES`.

/**
 * @typedef {object} Case A kind of payload. Its handler does almost nothing, and returns a text.
 * @property {(index: number, size: number) => unknown} create Returns a payload that no other task
 *   of the backlog has.
 * @property {(payload: any) => string} handle
 * @property {boolean} [hasOptions] Whether each task has a key, a priority and a backoff.
 */

/** @type {Case} */
const text = {
  create: (index, size) => String(index).padEnd(size, "x"),
  handle: (payload) => payload.toUpperCase(),
};

/** @type {(unused: unknown, index: number) => object} */
const line = (_, index) => ({
  sku: `SKU-${String(index).padStart(6, "0")}`,
  quantity: 1 + (index % 7),
  price: index / 100,
  note: index % 5 === 0 ? "leave at the door" : null,
});

/** @type {object[] | undefined} All orders share their lines, so that a backlog stays small. */
let lines;

/** @type {Record<string, Case>} */
const CASES = {
  text,
  options: { ...text, hasOptions: true },
  order: {
    create(id, length) {
      lines ??= Array.from({ length }, line);
      return { id, placed: "2030-01-02T03:04:05Z", customer: "c-1042", lines };
    },
    handle: (order) => `${order.id} ${order.lines.at(-1).price * order.lines.length}`,
  },
};

export const { create, handle, hasOptions } = CASES[process.env.BENCH_CASE ?? "text"];
