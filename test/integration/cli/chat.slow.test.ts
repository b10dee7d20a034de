/** Tests `jangada chat` against a real node: history, live messages, presence, quitting and usage errors. */
import { describe, expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { node, outcomeOf, run, saying, start } from "./support.ts";

const closedPort = await freePort();
const [DOWN, ALSO_DOWN] = [closedPort, await freePort()].map((port) => `mqtt://127.0.0.1:${port}`);

async function startedNode(): Promise<TestNode> {
  const started = await startTestNode();
  onTestFinished(() => started.close());
  return started;
}

interface Way {
  readonly mqtt?: string;
  readonly url?: string;
}

/** Starts a chat client in the room `lobby`. */
function enter({ mqttPort, url }: TestNode, name: string, way: Way = {}) {
  const mqtt = way.mqtt ?? `mqtt://127.0.0.1:${mqttPort}`;
  const child = start(["chat", "lobby", "--name", name, "--mqtt", mqtt, "--url", way.url ?? url]);
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

/** Publishes the texts in one batch as the user `bia`. */
async function say({ url }: TestNode, ...texts: readonly string[]): Promise<void> {
  const lines = texts.map((text) => JSON.stringify({ id: `id of ${text}`, from: "bia", text }));
  const answer = await fetch(`${url}/topics/chat%2Flobby%2Fsaid/messages`, {
    method: "POST",
    headers: { "content-type": "application/x-ndjson" },
    body: lines.join("\n"),
  });
  expect(answer.ok).toBe(true);
}

it("two users exchange a message, and one sees the other join and leave", async () => {
  const node = await startedNode();
  const ana = enter(node, "ana");
  const bia = enter(node, "bia");
  await saying(ana.stdout, "* bia is here");
  bia.stdin.write("olá, ana\n");
  await saying(ana.stdout, "bia: olá, ana");
  bia.stdin.write("/quit\n");
  const [left] = await Promise.all([outcomeOf(bia), saying(ana.stdout, "* bia has left")]);
  expect(left).toMatchObject({ code: 0, stderr: "" });
  ana.stdin.end();
  expect((await outcomeOf(ana)).code).toBe(0);

  // A later client sees the history. The earlier users' presence and sessions are gone.
  const here = `${node.url}/topics/chat%2Flobby%2Fhere%2Fana/retained`;
  await expect.poll(async () => (await fetch(here)).status).toBe(404);
  const later = enter(node, "caio");
  await saying(later.stdout, "bia: olá, ana");
  later.stdin.end("/who\n");
  expect((await outcomeOf(later)).stdout.toString()).toContain("here: caio");
  const { sessions } = (await (await fetch(`${node.url}/sessions`)).json()) as { sessions: unknown[] };
  expect(sessions).toEqual([]);
});

it("a user who joins sees the last 20 of 1,200 lines", async () => {
  const node = await startedNode();
  const lines = Array.from({ length: 1_200 }, (_, number) => `line ${number}`);
  await say(node, ...lines);
  const ana = enter(node, "ana");
  ana.stdin.end();
  const { stdout } = await outcomeOf(ana);
  expect(stdout.toString().trimEnd().split("\n")).toEqual(lines.slice(-20).map((line) => `bia: ${line}`));
});

it("messages published while the history loads are all shown, in order, after the history", async () => {
  const real = await startedNode();
  await say(real, "before");
  const slow = await node(async ({ url }, response, number) => {
    const answer = await fetch(`${real.url}${url}`);
    const body = await answer.text();
    await say(real, `meanwhile ${number}`);
    response.writeHead(answer.status, { "content-type": "application/json" }).end(body);
  });
  const ana = enter(real, "ana", { url: slow.url });
  const early = await saying(ana.stdout, "meanwhile 2");
  await say(real, "after");
  const said = early + (await saying(ana.stdout, "after"));
  expect(said).toBe("bia: before\nbia: meanwhile 1\nbia: meanwhile 2\nbia: after\n");
});

it("a user whose presence expires is shown as having left", async () => {
  const node = await startedNode();
  const ana = enter(node, "ana");
  ana.stdin.write("/who\n");
  await saying(ana.stdout, "here: ana");
  const here = `${node.url}/topics/chat%2Flobby%2Fhere%2Ftab/messages?retain=true&expires=1`;
  await fetch(here, { method: "POST", body: "here 1" });
  await saying(ana.stdout, "* tab is here");
  await saying(ana.stdout, "* tab has left");
});

it("when the first --mqtt address is down, chat uses the next", async () => {
  const node = await startedNode();
  const ana = enter(node, "ana", { mqtt: `${DOWN},mqtt://127.0.0.1:${node.mqttPort}` });
  ana.stdin.end("/who\n");
  const { code, stdout } = await outcomeOf(ana);
  expect([code, stdout.toString()]).toEqual([0, "here: ana\n"]);
});

describe("/quit", () => {
  it("exits 0 while the node is unresponsive", async () => {
    const node = await startedNode();
    const cable = await TcpProxy.to(`127.0.0.1:${node.mqttPort}`);
    onTestFinished(() => cable.close());
    const ana = enter(node, "ana", { mqtt: `mqtt://${cable.authority}` });
    ana.stdin.write("/who\n");
    await saying(ana.stdout, "here: ana");
    cable.set("dropping");
    ana.stdin.write("/quit\n");
    expect(await outcomeOf(ana)).toMatchObject({ code: 0, stderr: "" });
  });

  it("exits 1 after the node has stopped, and warns that the last lines may be lost", async () => {
    const node = await startTestNode();
    const ana = enter(node, "ana");
    ana.stdin.write("/who\n");
    await saying(ana.stdout, "here: ana");
    await node.close();
    ana.stdin.write("anybody?\n/quit\n");
    const { code, stderr } = await outcomeOf(ana);
    expect(code).toBe(1);
    expect(stderr).toContain("no_answer: no node has responded: your last lines may be lost");
  });
});

it.each([
  [["chat"], 2, "chat takes one ROOM"],
  [["chat", "a/b"], 2, "ROOM: at most 64 characters"],
  [["chat", "a", "--mqtt", "http://x"], 2, '"http://x" is not mqtt://host:port'],
  [["chat", "a", "--mqtt", "mqtt://x:99999"], 2, '"mqtt://x:99999" is not mqtt://host:port'],
  [
    ["chat", "a", "--mqtt", `${DOWN},${ALSO_DOWN}`],
    1,
    `unreachable: no node responds at ${DOWN}, ${ALSO_DOWN} (connect ECONNREFUSED`,
  ],
  [["chat", "a", "--mqtt", `mqtt://[::1]:${closedPort}`], 1, "(connect E"],
])("%j prints the cause and exits with %i", async (args, code, said) => {
  const outcome = await run(args);
  expect(outcome.stderr).toContain(said);
  expect(outcome.code).toBe(code);
});

it("chat asks for --name when the OS user has no name, as in containers", async () => {
  const nameless =
    'import os from "node:os"; import { syncBuiltinESMExports as sync } from "node:module";' +
    'os.userInfo = () => { throw new Error("ENOENT"); }; sync();';
  const env = { NODE_OPTIONS: `--import="data:text/javascript,${encodeURIComponent(nameless)}"` };
  const { code, stderr } = await run(["chat", "lobby"], { env });
  expect({ code, stderr }).toEqual({
    code: 2,
    stderr: "jangada: chat needs --name: the system has no name for this user\n",
  });
});
