// Sends the events of many jobs to a bulk API in one request.
import { App } from "pinfold";

export const app = new App("/events");

async function send(events) {
  const request = { method: "POST", body: JSON.stringify(events) };
  const signal = AbortSignal.timeout(30_000);
  const response = await fetch(process.env.BULK_URL, { ...request, signal });
  if (!response.ok) throw new Error(`the bulk API returned HTTP ${response.status}`);
}

const [SIZE, WAIT_MS] = [50, 100];

class Batch {
  events = [];
  isClosed = false;
  sent = new Promise((resolve) => {
    const timer = setTimeout(() => this.close(), WAIT_MS);
    this.close = () => {
      clearTimeout(timer);
      this.isClosed = true;
      resolve(send(this.events));
    };
  });
}

let batch;

export const track = app.task(
  "track",
  async (event) => {
    if (!batch || batch.isClosed) batch = new Batch();
    if (batch.events.push(event) === SIZE) batch.close();
    await batch.sent;
  },
  { maxAttempts: 10 },
);
