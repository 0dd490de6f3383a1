// Adds the job and the ID of the request that caused it to every line that pino writes.
import { AsyncLocalStorage } from "node:async_hooks";
import { type App, currentTaskOrNull } from "pinfold";
import { pino } from "pino";

export const requestId = new AsyncLocalStorage<string | undefined>();

export const logger = pino({
  mixin: () => ({ job: currentTaskOrNull()?.id, request: requestId.getStore() }),
});

export function addRequestLogs(app: App): void {
  app.onSubmit((_name, metadata) => {
    const request = requestId.getStore();
    if (request) metadata.request = request;
  });
  app.middleware((task, next) => requestId.run(task.metadata.request, next));
}
