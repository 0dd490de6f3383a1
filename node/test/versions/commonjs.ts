// This file is compiled but never run. It imports every entry point with the oldest TypeScript, in
// a project whose module resolution ignores `exports`.
import { App } from "pinfold";
import { instrument } from "pinfold/opentelemetry";
import { withServer } from "pinfold/testing";

const app = new App("/shop");
instrument(app);

export const add = app.task("add", (x: number, y: number) => x + y, { maxAttempts: 5 });
export const run = withServer(async () => {});

// @ts-expect-error the option is misspelt, which a compiler without `NoInfer` would accept
app.task("misspelt", (x: number) => x, { maxAtempts: 5 });
