// A reporter for `node --test` that prints `PASSED FILE::TITLE` or `FAILED FILE::TITLE` for each
// test and suite. A failure outside of the tests, such as a failed import, is `FAILED FILE`.
import { relative, resolve } from "node:path";

const OUTCOMES = { "test:pass": "PASSED", "test:fail": "FAILED" };

export default async function* report(events) {
  for await (const { type, data } of events) {
    if (!(type in OUTCOMES) || data.skip) continue;
    // A failed subtest has its own line, so that it can be excluded without the rest of its suite.
    if (data.details.error?.failureType === "subtestsFailed") continue;
    const file = relative(".", data.file);
    const name = resolve(data.name) === data.file ? file : `${file}::${data.name}`;
    yield `${OUTCOMES[type]} ${name}\n`;
  }
}
