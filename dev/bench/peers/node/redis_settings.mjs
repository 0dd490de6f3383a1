// Describes the BullMQ and the Redis server that a program measures.

import { createRequire } from "node:module";

const require = createRequire(import.meta.url);

/** @type {(connection: object) => Promise<{version: string, durability: string}>} */
export async function describe(connection) {
  const redis = new (require("ioredis").Redis)(connection);
  const setting = async (name) => Object.values(await redis.config("GET", name)).at(-1);
  const [, server] = (await redis.info("server")).match(/redis_version:(\S+)/);
  let durability = (await setting("save")) ? "periodic snapshots" : "no persistence";
  if ((await setting("appendonly")) === "yes") {
    durability = `appendfsync ${await setting("appendfsync")}`;
  }
  await redis.quit();
  const { version } = require("bullmq/package.json");
  return { version: `BullMQ ${version}, Redis ${server}`, durability };
}
