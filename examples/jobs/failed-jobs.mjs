// Reacts to failed jobs, and retries them after an outage.
import { App } from "pinfold";

export const app = new App("/billing");
export const gateway = { isUp: false };
class GatewayError extends Error {}

function chargeCard(order) {
  if (!gateway.isUp) throw new GatewayError(`the gateway is down for order ${order}`);
}

// [readme
const alert = app.task("alert", ({ name, id, reason }) => console.log(`${name} ${id}: ${reason}`));
export const charge = app.task("charge", chargeCard, { maxAttempts: 1, onFailure: alert });

export async function printFailures() {
  const query = { state: "failed", task: charge };
  let page = await app.jobs(query);
  while (page.length > 0) {
    for (const info of page) console.log(info.id, info.args, info.errorType);
    page = await app.jobs({ ...query, after: page.at(-1).id });
  }
}
// readme]

// [readme incident
export async function beginOutage() {
  await charge.pause();
  console.log(`${(await charge.counts()).failed} jobs have failed`);
}

export async function retryAfterOutage() {
  await charge.setLimit({ maxRunning: 5 });
  await charge.retryFailed({ errorType: "GatewayError" });
  await charge.runDelayed({ errorType: "GatewayError" });
  await charge.resume();
}
// readme]
