// The node-zookeeper-client side of docs/zookeeper/clients.md.
//
// This program must print the same output as node-zookeeper-client_ours.mjs.

const zookeeper = require("node-zookeeper-client");

const rows = {
  /** Create a znode */
  create(client, done) {
    client.create("/new", Buffer.from("data"), done);
  },

  /** Create a znode and its missing parents */
  createWithParents(client, done) {
    client.mkdirp("/a/b", Buffer.from("data"), done);
  },

  /** Create an ephemeral sequential znode */
  createEphemeral(client, done) {
    client.create("/app/w-", zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL, done);
  },

  /** Check whether a znode exists */
  exists(client, done) {
    client.exists("/none", (error, stat) => done(error, stat !== null));
  },

  /** Read a znode's data and Stat */
  get(client, done) {
    client.getData("/app", (error, data, stat) => done(error, `${data} ${stat.version}`));
  },

  /** Write only if the version matches */
  setIfUnchanged(client, done) {
    client.setData("/app", Buffer.from("off"), 7, (error) => {
      if (error?.getCode() === zookeeper.Exception.BAD_VERSION) done(null, "read again");
    });
  },

  /** List a znode's children */
  getChildren(client, done) {
    client.getChildren("/app", done);
  },

  /** Delete a znode recursively */
  deleteTree(client, done) {
    client.removeRecursive("/app", done);
  },

  /** Run several operations atomically */
  transaction(client, done) {
    client
      .transaction()
      .check("/app", 0)
      .remove("/app/one")
      .create("/app/two", Buffer.from("2"))
      .commit((error) => done(error));
  },

  /** Protect a znode with a password */
  access(client, done) {
    client.addAuthInfo("digest", Buffer.from("ann:secret"));
    client.create("/private", null, zookeeper.ACL.CREATOR_ALL_ACL, done);
  },

  /** Set a one-shot watch */
  watchOnce(client, done) {
    const changed = (event) => done(null, event.path);
    client.getData("/app", changed, () => {});

    client.setData("/app", Buffer.from("off"), () => {});
  },

  /** Watch a znode continuously */
  watch(client, done) {
    const changed = (event) => {
      if (event) done(null, event.path);
      client.getData("/app", changed, () => {});
    };
    changed();

    client.setData("/app", Buffer.from("off"), () => {});
  },

  /** Exit when the session expires */
  states(client, done) {
    client.on("expired", () => process.exit(1));

    done(null, client.getState() === zookeeper.State.SYNC_CONNECTED);
  },
};

const call = (run) =>
  new Promise((resolve, reject) => {
    run((error, value) => (error ? reject(error) : resolve(value)));
  });

async function main(hosts) {
  for (const [name, row] of Object.entries(rows)) {
    const client = zookeeper.createClient(hosts);
    client.connect();
    client.addAuthInfo("digest", Buffer.from("ann:secret"));
    await new Promise((resolve) => client.once("connected", resolve));
    for (const child of await call((done) => client.getChildren("/", done))) {
      if (child !== "zookeeper") await call((done) => client.removeRecursive(`/${child}`, done));
    }
    await call((done) => client.create("/app", Buffer.from("on"), done));
    await call((done) => client.create("/app/one", Buffer.from("1"), done));
    console.log(`${name}: ${(await call((done) => row(client, done))) ?? "done"}`);
    client.close();
  }
}

void main(process.argv[2]);
