// Keeps the last spans of a preloaded agent that sends them at `beforeExit`, as dd-trace does.

/** @param {import("pinfold").App} app */
export function keepLastSpans(app) {
  // [readme
  app.lifespan(() => async () => {
    process.emit("beforeExit", 0);
    await new Promise((resolve) => setTimeout(resolve, 1000));
  });
  // readme]
}
