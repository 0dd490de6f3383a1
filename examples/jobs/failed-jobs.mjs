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

export async function retryAfterOutage() {
  const query = { state: "failed", task: charge };
  let page = await app.jobs(query);
  while (page.length > 0) {
    for (const info of page) {
      if (info.errorType === "GatewayError") await app.job(info.id).retry();
    }
    page = await app.jobs({ ...query, after: page.at(-1).id });
  }
}
// readme]
