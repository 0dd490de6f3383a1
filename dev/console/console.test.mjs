// End-to-end tests of the web console in Chromium. They also save screenshots of each page.

import { after, before, describe } from "node:test";
import { actionTests } from "./actions.mjs";
import { deploymentTests } from "./deployments.mjs";
import { emptyServerTests, readmeTests } from "./first-steps.mjs";
import { start, stop } from "./harness.mjs";
import { holderTests } from "./holders.mjs";
import { incidentTests } from "./incident.mjs";
import { interruptionTests } from "./interruptions.mjs";
import { jobTests } from "./jobs.mjs";
import { keyboardTests } from "./keyboard.mjs";
import { outageTests } from "./outages.mjs";
import { presentationTests } from "./presentation.mjs";
import { selectionTests } from "./selections.mjs";
import { teamTests } from "./teams.mjs";
import { znodeTests } from "./znodes.mjs";

before(start);
after(stop);

describe("an empty server", emptyServerTests);
// The incident comes next, because the console opens on a queue only if it is the only one.
describe("an incident", incidentTests);
describe("jobs", jobTests);
describe("znodes and servers", znodeTests);
describe("the extent of an action", actionTests);
describe("selections", selectionTests);
describe("interruptions", interruptionTests);
describe("presentation", presentationTests);
describe("outages", outageTests);
describe("the keyboard and narrow windows", keyboardTests);
describe("deployments", deploymentTests);
describe("holders", holderTests);
describe("teams", teamTests);
describe("the README", readmeTests);
