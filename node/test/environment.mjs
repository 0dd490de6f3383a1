// Removes the variables of a developer's real deployment, so that no test uses its servers or
// credentials.
import { readFileSync } from "node:fs";

const list = new URL("../../dev/process/production-variables.txt", import.meta.url);
const prefixes = readFileSync(list, "utf8").match(/^\w+/gm);

for (const name of Object.keys(process.env)) {
  if (prefixes.some((prefix) => name.startsWith(prefix))) delete process.env[name];
}
