// Marks the tests that `cargo x test` leaves to `cargo x test --extended`.
import { test } from "node:test";

const skip = Boolean(process.env.PINFOLD_SKIP_EXTENDED);

/**
 * Declares a test of the extended level, which selects it by the end of its title.
 *
 * @param {string} title
 * @param {import("node:test").TestFn} body
 */
export function extended(title, body) {
  return test(`${title} [extended]`, { skip }, body);
}
