import assert from "node:assert/strict";
import { test } from "node:test";
import { withApp } from "pinfold/testing";
import { app, createServer } from "./greetings.mjs";

test(
  "a job sees the ID of the request that submitted it",
  withApp(app, async () => {
    const server = createServer();
    const headers = { "x-request-id": "r-1" };
    const response = await server.inject({ method: "POST", url: "/greetings/world", headers });
    assert.deepEqual(response.json(), { text: "Hello, world", request: "r-1" });
    await server.close();
  }),
);
