/** Tests `jangada consumer`, `jangada delayed` and delayed publishes with `jangada pub`, against a real node. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { receiver } from "../../support/endpoints.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { Api, receiptsOf } from "../consumers/api.ts";
import { jangada, run } from "./in-process.ts";
import { node, problem } from "./support.ts";

let broker: TestNode;
beforeAll(async () => {
  broker = await startTestNode();
});
afterAll(() => broker.close());

const say = (line: string) => jangada(line, { JANGADA_DATA_DIR: broker.dataDir });
const out = async (line: string) => (await say(line)).out;
const json = async (line: string) => JSON.parse(await out(`${line} --json`));

it("a consumer can be added, changed, paused, rewound and removed", async () => {
  await say("pub jobs/1 x");
  expect(await out("consumer add jobs jobs/# mail/+ --ack-wait 2m --backoff 0,500ms,1m --order topic")).toBe(
    "added jobs\n",
  );
  expect(await json("consumer set jobs --max-attempts 9 --max-open 3")).toMatchObject({
    filters: ["jobs/#", "mail/+"],
    ackWaitSeconds: 120,
    backoffSeconds: [0, 0.5, 60],
    order: "topic",
    maxAttempts: 9,
    maxOpen: 3,
    lag: 0,
  });
  expect(await say("consumer add jobs jobs/# --from earliest")).toEqual({
    out: "replaced the settings of jobs\n",
    notes: expect.stringContaining("keeps its place"),
  });
  await say("consumer pause jobs");
  await say("consumer seek jobs earliest");
  expect(await out("consumer ls")).toBe("jobs\tpaused\tlag 1\topen 0\tdead 0\tjobs/#\tpulled\n");
  await say("consumer resume jobs");
  expect(await out("consumer show jobs")).toMatch(/^maxAttempts: 5$.*^state: active$/ms);
  expect(await out("consumer redrive jobs")).toBe("offered 0 dead letters again\n");
  expect(await out("consumer rm jobs --yes")).toBe("removed jobs\n");
  await expect(say("consumer show jobs")).rejects.toMatchObject({ code: "consumer_not_found" });
});

it("a webhook secret is printed only once, as the only text on standard output", async () => {
  const { out: secret, notes } = await say(
    `consumer add crm orders/# --to http://127.0.0.1:${await freePort()}/hook`,
  );
  expect(secret).toMatch(/^whsec_\S+\n$/);
  expect(notes).toContain("not shown again");
  for (const line of ["ls", "show crm", "show crm --json", "set crm --body payload"])
    expect(await out(`consumer ${line}`)).not.toContain("whsec_");
  const next = await out("consumer rotate crm --grace 0");
  expect(next).toMatch(/^whsec_\S+\n$/);
  expect(next).not.toBe(secret);
  expect(await json("consumer set crm --unset to")).toMatchObject({ to: null });
});

it("webhook headers come from flags and a file, and the error for an invalid one does not echo it", async () => {
  const { url, calls } = await receiver();
  const file = join(broker.dataDir, "headers.txt");
  writeFileSync(file, "Authorization: Bearer a:b\r\n\r\n");
  await say(`consumer add hook hook --to ${url} --header X-A:1 --header-file ${file} --max-rate 2.5`);
  await say("pub hook x");
  await until(() => calls.length === 1);
  expect(calls[0]?.headers).toMatchObject({ "x-a": "1", authorization: "Bearer a:b" });
  expect(await out("consumer show hook")).toMatch(/^headers.Authorization: \*\*\*$.*^maxRate: 2.5$/ms);
  writeFileSync(file, "X-A: 1\nsesame\n");
  for (const flags of ["--header sesame", `--header-file ${file}`, "--header-file sesame"])
    await expect(say(`consumer set hook ${flags}`)).rejects.toThrow(/^flag --header(?!.*sesame)/);
  await say("consumer set hook --unset header --unset max-rate");
  expect(await out("consumer show hook")).not.toMatch(/headers|maxRate/);
});

it("the CLI lists dead letters and requeues or discards them by id, and needs --all to discard them all", async () => {
  const api = new Api(broker.url);
  await api.add("post");
  const [a, b, c] = await api.publish("post/x", "a", "b", "c", "d");
  const dead = receiptsOf(await api.pull("post")).map((receipt) => ({ receipt, reason: "full" }));
  await api.ack("post", { dead });
  await api.shows("post", { dead: 4 });
  expect(await out("consumer dead post")).toMatch(new RegExp(`^${a}\tpost/x\tattempts 1\tdied \\S+\tfull\n`));
  expect(await out(`consumer job post ${b}`)).toMatch(/^reason: full$.*^payload: b$/ms);
  expect(await out(`consumer redrive post ${a}`)).toBe(`offered ${a} again\n`);
  expect(await out(`consumer discard post ${b} ${c}`)).toBe(`discarded ${b}\ndiscarded ${c}\n`);
  await expect(say(`consumer redrive post ${b}`)).rejects.toMatchObject({ code: "job_not_found" });
  await expect(say("consumer discard post")).rejects.toThrow("either ids, or --all");
  await expect(say("consumer discard post ..")).rejects.toThrow("is not an id");
  expect(await out("consumer discard post --all")).toBe("discarded 1 dead letter\n");
  expect(await out("consumer dead post")).toBe("");
});

it("repeating a delayed pub restarts the delay, unless it has an idempotency key", async () => {
  const line = "pub lamp/off now --key hall";
  const first = await json(`${line} --delay 10m --idempotency-key once`);
  expect(await json(`${line} --delay 10m --idempotency-key once`)).toEqual(first);
  const { due } = await json(`${line} --delay 1h`);
  await expect.poll(async () => (await json(`${line} --delay 1h`)).due).toBeGreaterThan(due);
  const at = new Date(Date.now() + 86_400_000).toISOString();
  expect(await out(`${line} --at ${at}`)).toBe(`hall\t${at}\n`);
  expect(await out("delayed ls lamp/#")).toMatch(new RegExp(`^lamp/off\thall\t${at}\t3 ?B?.*\n$`));
  expect(await out("delayed rm lamp/off hall")).toBe("cancelled hall of lamp/off\n");
  expect(await out("delayed ls lamp/#")).toBe("");
  await expect(say(`${line} --at tomorrow`)).rejects.toThrow("--at is a time with its zone");
  await expect(say("topics show lamp/off")).rejects.toMatchObject({ code: "topic_not_found" });
});

it("a command whose route the node lacks fails with the cause and posts nothing", async () => {
  const old = await node((_, response) => problem(response, 404, "not_found", "nothing is here"));
  const outcome = await run(["schema", "ls", "--url", old.url]);
  expect(outcome).toMatchObject({ code: 1, stderr: expect.stringContaining("has no /schemas: upgrade it") });
  expect(old.seen.filter(({ method }) => method === "POST")).toEqual([]);
});
