// Compiled, never run: what a user of the package writes must type-check.
import {
  Client,
  CreateMode,
  ErrorCode,
  Group,
  LeaderElection,
  Master,
  PinfoldError,
  type RecipeEvent,
  Server,
  type Stat,
  submit,
  TaskQueue,
  TreeCache,
  type WatchEvent,
  Worker,
  watchChildren,
  watchData,
  watchOwners,
} from "pinfold";
import { withServer } from "pinfold/testing";

export async function story(): Promise<void> {
  await using server = await Server.start({ tickTimeMs: 500, dataDir: null });
  await using client = await Client.connect(server.address, {
    sessionTimeoutMs: 5_000,
    auth: [["digest", "ann:secret"]],
  });
  client.on("state", (state) => {
    const expired: boolean = state === "expired";
    return expired;
  });
  const { path, stat } = await client.create("/x", new Uint8Array(3), {
    mode: CreateMode.EPHEMERAL_SEQUENTIAL,
  });
  const owner: bigint = stat.ephemeralOwner;
  const version: number = stat.version;
  const data: Buffer | null = (await client.get(path, (event: WatchEvent) => event.kind)).data;
  const absent: Stat | null = await client.exists("/y");
  const results = await client.multi([
    { op: "check", path, version },
    { op: "create", path: "/z", mode: "persistent" },
  ]);
  if (results[0]?.op === "set") results[0].stat.mzxid satisfies bigint;
  for await (const { kind, zxid } of await client.addWatch("/", "persistent_recursive")) {
    if (kind === "deleted") zxid satisfies bigint;
  }
  for await (const state of client.states()) state satisfies string;

  await using leadership = await new LeaderElection(client, "/election").campaign("me");
  leadership.signal.throwIfAborted();
  await using master = await Master.start(client, "/app", {
    id: "m",
    strategy: ({ size }, workers) => workers.find((one) => size < 9 || one.load === 0)?.worker,
  });
  master.on("event", ({ kind, task }) => kind === "task_dead" && task.length);
  await using worker = await Worker.start(
    client,
    "/app",
    { id: "w", capacity: 16 },
    async (job) => {
      job.signal.throwIfAborted();
      return job.payload;
    },
  );
  await worker.ended;
  void Worker.start(client, "/app", { id: "v" }, (job) => console.log(job.task));
  void Worker.start(client, "/app", { id: "n" }, async () => null);
  const { result } = await new TaskQueue(client, "/app").result(await submit(client, "/app", "x"));
  result satisfies Buffer;
  void [owner, data, absent];
}

export async function values(client: Client, at: string | undefined): Promise<void> {
  const { data, stat } = await client.get("/x");
  data satisfies Buffer | null;
  stat.modified.getFullYear() satisfies number;
  stat.toJSON() satisfies { readonly czxid: string; readonly mtime: number; version: number };
  await client.multi([{ op: "create", path: "/z", data: at, ttlMs: undefined }]);
  const log = (event: RecipeEvent): string => `${event.kind} ${event.path}`;
  for await (const event of await TreeCache.start(client, "/x")) {
    if (event.kind === "node_removed") event.payload.length satisfies number;
    log(event);
  }
  for await (const event of await new Group(client, "/g").watch()) {
    if (event.kind === "member_joined") event.attempt satisfies number;
    if (event.kind === "member_updated") event.capacity satisfies number;
    // @ts-expect-error: an `initialized` event has no member.
    event.member satisfies string;
  }
  const queue = new TaskQueue(client, "/app");
  const { to } = await queue.resultJson<{ to: string }>("t-1");
  to satisfies string;
  const mail = Worker.json(async (letter: { to: string }) => letter.to);
  await Worker.start(client, "/app", { id: "m" }, mail);
  if ((await queue.status("t-1"))?.state === "done") return;
}

export function branch(error: unknown): string {
  if (!(error instanceof PinfoldError)) return "other";
  if (error.code === ErrorCode.NO_NODE) return error.path ?? "";
  return error.outcome === "maybe_applied" ? "look before repeating" : error.codeName;
}

export const ofOnesOwn = withServer(
  async ({ server, client, connect }) => {
    await server.expireSession(client.sessionId);
    await server.delayLink(5);
    await (await connect({ sessionTimeoutMs: 5_000 })).close();
  },
  { server: { tickTimeMs: 250 } },
);

export async function leadAndWatch(client: Client): Promise<bigint | undefined> {
  await using watch = await watchData(client, "/a", (data, stat) => [data?.length, stat?.version]);
  await watchChildren(client, "/a", async (names) => names.join(), {
    onError: () => watch.close(),
  });
  await watchOwners(client, "/a", (owners) => owners.get("x")?.data.toString(), { wait: true });
  await client.addWatch("/a", ({ kind }) => kind);
  await TreeCache.start(client, "/a", ({ path }) => path);
  for await (const change of await TreeCache.start(client, "/a")) {
    if (change.path) change.data satisfies Buffer | undefined;
  }
  const election = new LeaderElection(client, "/election");
  await election.observe(({ token }) => token);
  return election.run(async ({ token }) => token, { stopOnSignals: true });
}

export class ElectionWithFlag extends LeaderElection {
  isLeader = false;
}

export class ElectionWithAccessor extends LeaderElection {
  override get isLeader(): boolean {
    return super.isLeader;
  }
}

export function stepDown(election: LeaderElection): void {
  election.isLeader = false;
}
