// greetings.mts
import { AsyncLocalStorage } from "node:async_hooks";
import Fastify from "fastify";
import { App } from "pinfold";

const requestId = new AsyncLocalStorage<string | undefined>();

export const app = new App("/greetings");
app.onSubmit((_name, metadata) => {
  metadata.request = requestId.getStore() ?? "";
});
app.middleware((task, next) => requestId.run(task.metadata.request, next));

const greet = app.task("greet", async (name: string) => ({
  text: `Hello, ${name}`,
  request: requestId.getStore() ?? null,
}));

export function createServer() {
  const server = Fastify({ requestIdHeader: "x-request-id" });
  server.addHook("preHandler", (request, _reply, done) => requestId.run(request.id, done));
  server.addHook("onClose", () => app.close());
  server.post<{ Params: { name: string } }>("/greetings/:name", async (request) => {
    const job = await greet.submit(request.params.name);
    return job.result({ timeoutMs: 30_000 });
  });
  return server;
}
