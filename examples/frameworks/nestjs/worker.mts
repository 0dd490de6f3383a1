// worker.mts
import { NestFactory } from "@nestjs/core";
import { Jobs } from "./jobs.mjs";
import { ShopModule } from "./shop.mjs";

async function start() {
  const nest = await NestFactory.createApplicationContext(ShopModule, { abortOnError: false });
  const jobs = nest.get(Jobs);
  jobs.lifespan(() => () => nest.close());
  return jobs;
}

export const app = start();
