// End-to-end tests of the web console in Chromium. They also save screenshots of each page.

import { after, before, describe } from "node:test";
import { start, stop } from "./harness.mjs";
import { taskTests } from "./tasks.mjs";
import { teamTests } from "./teams.mjs";
import { znodeTests } from "./znodes.mjs";

before(start);
after(stop);

describe("tasks", taskTests);
describe("znodes and servers", znodeTests);
describe("teams", teamTests);
