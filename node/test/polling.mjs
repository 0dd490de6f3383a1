// Waits for a condition that no event reports.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

/** Resolves once `condition`, which may be asynchronous, holds. Rejects after `timeoutMs`. */
export async function until(condition, { timeoutMs = 60_000 } = {}) {
  const deadline = Date.now() + timeoutMs;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out waiting for ${condition}`);
    await sleep(10);
  }
}
