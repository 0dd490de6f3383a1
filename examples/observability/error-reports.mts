// Reports each failed attempt to the Sentry project that SENTRY_DSN names.
import * as Sentry from "@sentry/node";
import { type App, GiveBackError, RetryError } from "pinfold";

export function addErrorReports(app: App): void {
  app.lifespan(() => {
    Sentry.init();
    return () => Sentry.close(2000);
  });

  app.middleware(({ name, id, attempt }, next) =>
    Sentry.withIsolationScope(async (scope) => {
      scope.setTags({ task: name, job: id, attempt });
      try {
        await next();
      } catch (error) {
        const isExpected = error instanceof RetryError || error instanceof GiveBackError;
        if (!isExpected) Sentry.captureException(error);
        throw error;
      }
    }),
  );
}
