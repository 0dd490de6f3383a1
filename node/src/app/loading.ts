// The state that a child of `pinfold work` keeps while it imports the application's module.

import { PinfoldError } from "../error";

/** The Apps that the module has created so far. It is undefined at any other time. */
let created: object[] | undefined;

/** Runs `load` with the list of the Apps that have been created since it started. */
export async function whileLoading<Loaded>(
  load: (apps: readonly object[]) => Promise<Loaded>,
): Promise<Loaded> {
  created = [];
  try {
    return await load(created);
  } finally {
    created = undefined;
  }
}

export function onAppCreated(app: object): void {
  created?.push(app);
}

/** Rejects a call that would block the import, because no task can run until it has finished. */
export function refuseWhileLoading(call: string): void {
  if (!created) return;
  throw new PinfoldError(
    "WOULD_DEADLOCK",
    `${call} was called while pinfold work was importing the tasks; move the call to another file`,
  );
}
