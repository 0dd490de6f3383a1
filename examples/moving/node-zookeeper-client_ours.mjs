// The Pinfold side of docs/zookeeper/clients.md. Each example matches the function of
// the same name in node-zookeeper-client_theirs.cjs.

import { Client, CREATOR_ACL, deleteTree, ensurePath } from "pinfold";

const rows = {
  async create(client) {
    const { path } = await client.create("/new", "data");

    return path;
  },

  async createWithParents(client) {
    await ensurePath(client, "/a");
    await client.create("/a/b", "data");

    return "/a/b";
  },

  async createEphemeral(client) {
    const { path } = await client.create("/app/w-", "", { mode: "ephemeral_sequential" });

    return path;
  },

  async exists(client) {
    return (await client.exists("/none")) !== null;
  },

  async get(client) {
    const { data, stat } = await client.get("/app");

    return `${data} ${stat.version}`;
  },

  async setIfUnchanged(client) {
    try {
      await client.set("/app", "off", 7);
    } catch (error) {
      if (error.codeName === "BAD_VERSION") return "read again";
      throw error;
    }
  },

  async getChildren(client) {
    const { names } = await client.getChildren("/app");

    return names;
  },

  async deleteTree(client) {
    await deleteTree(client, "/app");
  },

  async transaction(client) {
    await client.multi([
      { op: "check", path: "/app", version: 0 },
      { op: "delete", path: "/app/one" },
      { op: "create", path: "/app/two", data: "2" },
    ]);
  },

  async access(client) {
    await client.addAuth("digest", "ann:secret");
    await client.create("/private", null, { acl: CREATOR_ACL });

    return "/private";
  },

  async watchOnce(client) {
    await client.get("/app", (event) => seen(event.path));

    await client.set("/app", "off");
    return next;
  },

  async watch(client) {
    await client.addWatch("/app", "persistent", (event) => seen(event.path));

    await client.set("/app", "off");
    return next;
  },

  async states(client) {
    client.on("state", (state) => state === "expired" && process.exit(1));

    return client.state === "connected";
  },
};

let seen;
let next;

for (const [name, row] of Object.entries(rows)) {
  const client = await Client.connect(process.argv[2]);
  await client.addAuth("digest", "ann:secret");
  for (const child of (await client.getChildren("/")).names) {
    if (child !== "zookeeper") await deleteTree(client, `/${child}`);
  }
  await client.create("/app", "on");
  await client.create("/app/one", "1");
  next = new Promise((resolve) => {
    seen = resolve;
  });
  console.log(`${name}: ${(await row(client)) ?? "done"}`);
  await client.close();
}
