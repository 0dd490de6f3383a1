// Reports each failed attempt to the Sentry project that SENTRY_DSN names.
import * as Sentry from "@sentry/node";
import { type App, GiveBackError, RetryError } from "pinfold";

export function addErrorReports(app: App): void {
  app.lifespan(() => {
    Sentry.init();
    return () => Sentry.close(2000);
  });

  app.middleware(({ name, id, attempt, isLastAttempt, signal }, next) =>
    Sentry.withIsolationScope(async (scope) => {
      scope.setTags({ task: name, job: id, attempt });
      // A handler that exceeds its time limit may never return.
      const hasTimedOut = () => signal.reason?.cause === "deadline";
      signal.addEventListener(
        "abort",
        () => hasTimedOut() && scope.captureException(signal.reason),
      );
      try {
        await next();
      } catch (error) {
        const isRetry = error instanceof RetryError && !isLastAttempt;
        if (!isRetry && !(error instanceof GiveBackError) && !hasTimedOut())
          Sentry.captureException(error);
        throw error;
      }
    }),
  );
}
