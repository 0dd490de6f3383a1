// A worker that pm2 runs, in fork or in cluster mode:
//
//   pm2 start worker.mjs --kill-timeout 20000
import { App } from "pinfold";

const app = new App("/greetings");
app.task("greet", (name) => `Hello, ${name}`);

// [readme
await app.work().catch((error) => {
  console.error(error);
  process.exit(1);
});
process.exit(0);
// readme]
