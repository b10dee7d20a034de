/**
 * `npm run bench publishing -- [--old BUILT_CHECKOUT] [--messages 10000] [--rounds 3]` measures the publish
 * rate of the JavaScript client, beside that of an older one. Both use one node of this checkout.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { Options } from "../lib/options.ts";
import { startServer } from "../lib/server.ts";
import { percentile } from "../lib/statistics.ts";
import { removeDirectory, runMain, temporaryDirectory } from "../lib/support.ts";
import { renderText } from "../lib/table.ts";

interface Client {
  publish(topic: string, payload: string, options: object): Promise<{ readonly offset: number }>;
  as(token: string): Client;
}

interface Workload {
  readonly name: string;
  readonly messages: number;
  readonly topics: number;
  readonly isAwaited?: boolean;
  readonly hasKeys?: boolean;
  /** The number of users that share the client, and each await their own calls. */
  readonly users?: number;
  /** Whether each user has a view. Otherwise the client has a token function, and one order for all users. */
  readonly hasViews?: boolean;
}

interface Result {
  readonly perSecond: number;
  /** The number of messages that were stored before their predecessor in the topic. */
  readonly reordered: number;
}

async function measure(client: Client, { messages, topics, isAwaited, hasKeys }: Workload): Promise<Result> {
  const calls: ReturnType<Client["publish"]>[] = [];
  const startMs = performance.now();
  for (let nth = 0; nth < messages; nth += 1) {
    const options = hasKeys ? { idempotencyKey: `${startMs}-${nth}` } : {};
    calls.push(client.publish(`answers/${nth % topics}`, `token ${nth}`, options));
    if (isAwaited) await calls[nth];
  }
  const results = await Promise.all(calls);
  return {
    perSecond: (messages * 1_000) / (performance.now() - startMs),
    reordered: results.filter(({ offset }, nth) => offset < (results[nth - topics]?.offset ?? 0)).length,
  };
}

const session = new AsyncLocalStorage<string>();

/** Lets each user publish to one topic with a JWT of its own. An open node does not verify it. */
async function measureUsers(client: Client, { messages, users = 1, hasViews }: Workload): Promise<Result> {
  const startMs = performance.now();
  const own: Workload = { name: "", messages: Math.ceil(messages / users), topics: 1, isAwaited: true };
  const tokenOf = (user: number): string =>
    `e30.${Buffer.from(`{"sub":"${user}"}`).toString("base64url")}.c2ln`;
  await Promise.all(
    Array.from({ length: users }, (_, user) =>
      session.run(tokenOf(user), () => measure(hasViews ? client.as(tokenOf(user)) : client, own)),
    ),
  );
  return { perSecond: (messages * 1_000) / (performance.now() - startMs), reordered: 0 };
}

function summaryOf(results: readonly Result[]): string {
  const rates = results.map(({ perSecond }) => perSecond);
  const reordered = results.reduce((sum, result) => sum + result.reordered, 0);
  return `${Math.round(percentile(rates, 0.5))} (${reordered} reordered)`;
}

runMain(async () => {
  const options = new Options(["old", "messages", "rounds"]);
  const old = options.text("old", "");
  const messages = options.number("messages", 10_000);
  const rounds = options.number("rounds", 3);
  const few = Math.ceil(messages / 10);
  const workloads: readonly Workload[] = [
    { name: "awaited", messages: few, topics: 1, isAwaited: true },
    { name: "with idempotency keys", messages: few, topics: 1, hasKeys: true },
    { name: "to one topic", messages, topics: 1 },
    { name: "to 200 topics", messages, topics: 200 },
    { name: "awaited by 20 users", messages: few, topics: 1, users: 20 },
    { name: "awaited by 20 views", messages: few, topics: 1, users: 20, hasViews: true },
  ];
  const checkouts = old === "" ? ["."] : [".", old];
  const dataDir = temporaryDirectory("publishing");
  const server = await startServer({ dataDir, program: resolve("dist/jangada.js") });
  try {
    const clients: Client[] = [];
    const sharedClients: Client[] = [];
    for (const checkout of checkouts) {
      const { Jangada } = await import(pathToFileURL(resolve(checkout, "dist/client/index.js")).href);
      const url = `http://${server.http.host}:${server.http.port}`;
      const client: Client = new Jangada(url);
      sharedClients.push(new Jangada(url, { token: () => session.getStore() }));
      await measure(client, { name: "warm-up", messages: few, topics: 1, isAwaited: true });
      clients.push(client);
    }
    const rows: string[][] = [];
    for (const workload of workloads) {
      const results = clients.map((): Result[] => []);
      for (let round = 0; round < rounds; round += 1)
        for (const [nth, client] of (workload.users ? sharedClients : clients).entries())
          results[nth]?.push(await (workload.users ? measureUsers : measure)(client, workload));
      rows.push([`${workload.messages} ${workload.name}`, ...results.map(summaryOf)]);
    }
    const notes = [`The median of ${rounds} rounds. Only the first and the last two rows await each call.`];
    console.log(renderText({ title: "Publishes per second", columns: ["calls", ...checkouts], rows, notes }));
    return 0;
  } finally {
    await server.child.stop("SIGKILL");
    removeDirectory(dataDir);
  }
});
