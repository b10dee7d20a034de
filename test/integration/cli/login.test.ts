/** Tests how the client commands authenticate, and where they send their credentials. */
import { mkdirSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "./in-process.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { json, node, outcomeOf, PROGRAM, problem, run, type StandIn, saying, start } from "./support.ts";

describe("with authentication on", () => {
  let broker: TestNode;
  let local: Record<string, string>;
  let bob: Record<string, string>;
  let stranger: Record<string, string>;
  beforeAll(async () => {
    broker = await startTestNode();
    local = { JANGADA_DATA_DIR: broker.dataDir };
    stranger = { JANGADA_URL: broker.url, JANGADA_MQTT_URL: `mqtt://127.0.0.1:${broker.mqttPort}` };
    await jangada("user add alice --groups @admins", local);
    bob = { ...local, JANGADA_USER: "bob", JANGADA_PASSWORD: (await jangada("user add bob", local)).out };
  });
  afterAll(() => broker.close());

  it.each([
    ["topics create a", /^created a/],
    ["sessions ls", /^$/],
    ["cluster status", /leader 1/],
    ["top --count 1 --every 100", /messages/],
    ["bench --time 100 --clients 1", /^[1-9].* published/],
    ["sub $SYS/broker/version --count 1", /^jangada version/],
  ])(
    "%s works with the local admin secret, and otherwise fails with advice on how to get access",
    async (line, expected) => {
      expect((await jangada(line, local)).out).toMatch(expected);
      await expect(jangada(line, stranger)).rejects.toThrow(/^(?!.*curl).*--user NAME.*--data-dir/);
      await expect(jangada(line, bob)).rejects.toThrow(/jangada (grant|access why)/);
    },
  );

  it("doctor reports that authentication is on, and does not mistake the node for another program", async () => {
    expect((await jangada(`doctor --url ${broker.url}`, local)).out).toContain("ok  the node is closed");
    const { out } = await jangada(`doctor --http-port ${broker.httpPort} --mqtt-port 0 --user bob`, {
      ...bob,
      JANGADA_DATA_DIR: emptyFolder(),
    });
    expect(out).toContain("bad not_authorized");
    expect(out).not.toContain("bad port");
  });

  it("chat posts under the user's name, and exits when the read permission is revoked", async () => {
    await expect(jangada("chat r", { ...bob, JANGADA_URL: broker.url })).rejects.toThrow(
      "both --mqtt and --url",
    );
    await jangada("grant bob read,write chat/r/#", local);
    const chat = start(["chat", "r"], bob);
    onTestFinished(() => void chat.kill("SIGKILL"));
    const end = outcomeOf(chat);
    chat.stdin.write("hello\n");
    await saying(chat.stdout, "bob: hello");
    await jangada("revoke bob read chat/r/#", local);
    expect(await end).toMatchObject({ code: 1, stderr: expect.stringContaining("not_authorized") });
    expect((await run(["chat", "r", "--name", "a"], { env: local })).stdout.toString()).toContain(
      "bob: hello",
    );
  });

  it("a password typed at a terminal is not echoed", async (context) => {
    needs(context, "script");
    const env = { ...local, NODE: process.execPath, PROGRAM };
    const script =
      '"$NODE" "$PROGRAM" user passwd alice --ask && echo piped | "$NODE" "$PROGRAM" pub typed --user alice';
    const terminal = inTerminal(["sh", "-c", script], emptyFolder(), env);
    await terminal.shows("New password of alice: ");
    terminal.type("x\u0015segredoç\u007f é\rsegredo é\r");
    await terminal.shows("Password of alice: ");
    terminal.type("segredo é\r");
    expect(await terminal.exitCode).toBe(0);
    expect(await terminal.shows("Again")).not.toContain("segredo");
    expect((await jangada("topics export typed", local)).out).toContain("piped");
  });
});

const listing = (): Promise<StandIn> => node((_, response) => json(response, 200, { topics: [] }));
const shownTo = ({ seen }: StandIn): unknown[] => seen.map(({ headers }) => headers.authorization);

function directoryOf({ url }: StandIn, secret = "s", directory = emptyFolder()): string {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "admin.json"), JSON.stringify({ secret, http: new URL(url).host, mqtt: "" }));
  return directory;
}

describe("the local admin secret", () => {
  it("is sent only to the node that wrote it", async () => {
    const [own, other] = [await listing(), await listing()];
    const env = { JANGADA_DATA_DIR: directoryOf(own) };
    for (const url of [other.url, own.url.replace("127.0.0.1", "localhost")])
      await jangada(`topics ls --url ${url}`, env);
    expect([shownTo(own), shownTo(other)]).toEqual([["Bearer s"], [undefined]]);
  });

  it.each(["topics ls", "topics create a"])("is not sent again when %s is redirected", async (line) => {
    const own = await node((_, response, number) =>
      json(response, number === 1 ? 307 : 200, { topics: [] }, { location: "/moved" }),
    );
    await jangada(line, { JANGADA_DATA_DIR: directoryOf(own) });
    expect(shownTo(own)).toEqual(["Bearer s", undefined]);
  });

  it("is found through the config file's data directory, even if a stale admin.json is there too", async () => {
    const own = await listing();
    const directory = directoryOf(own, "dead");
    utimesSync(join(directory, "admin.json"), 1, 1);
    directoryOf(own, "alive", join(directory, "cluster", "2"));
    const file = join(directory, "node.yaml");
    writeFileSync(file, `data-dir: ${directory}`);
    await jangada("topics ls", { JANGADA_CONFIG: file, JANGADA_URL: own.url });
    expect(shownTo(own)).toEqual(["Bearer alive"]);
  });

  it("is read again after a 401, in case the node has written a new one", async () => {
    const directory = emptyFolder();
    const own: StandIn = await node((_, response, number) => {
      directoryOf(own, "new", directory);
      json(response, number === 1 ? 401 : 200, { topics: [] });
    });
    await jangada("topics ls", { JANGADA_DATA_DIR: directoryOf(own, "old", directory) });
    expect(shownTo(own)).toEqual(["Bearer old", "Bearer new"]);
  });
});

it.each([
  ["pub a 1", 401, "login_failed"],
  ["sub a", 403, "not_authorized"],
])("the command %s is not retried after a %i response", async (line, status, code) => {
  const { url, seen } = await node((_, response) => problem(response, status, code, "no"));
  await expect(jangada(line, { JANGADA_URL: url, JANGADA_TOKEN: "t" })).rejects.toMatchObject({ code });
  expect(seen).toHaveLength(1);
});

it.each([
  ["the node is starting: it is catching up", 2],
  ["a file is damaged", 1],
])(
  "when the node responds not_ready with the detail %j, user add sends %i request(s) in total",
  async (detail, attempts) => {
    const { url, seen } = await node((_, response, number) =>
      number === 1
        ? problem(response, 503, "not_ready", detail, { "retry-after": "0" })
        : problem(response, 409, "user_exists", "exists"),
    );
    await expect(jangada("user add alice", { JANGADA_URL: url })).rejects.toThrow();
    expect(seen).toHaveLength(attempts);
  },
);

it("a command that gets a 429 prints a note and retries", async () => {
  const { url } = await node((_, response, number) =>
    number === 1
      ? problem(response, 429, "rate_limited", "slower", { "retry-after": "0" })
      : number === 2
        ? json(response, 200, { messages: 0 })
        : response.writeHead(204).end(),
  );
  expect(await jangada("topics delete a", { JANGADA_URL: url })).toEqual({
    out: "deleted a\n",
    notes: "jangada: waiting for the node: slower\n",
  });
});

it.each([
  [{ JANGADA_TOKEN: "hunter2\nx" }, /^(?!.*hunter2).*the token alone/],
  [{ JANGADA_TOKEN: "t", JANGADA_USER: "u" }, "unset one"],
])("the CLI refuses the credentials %j, and its error says how to fix them", async (env, expected) => {
  await expect(jangada("topics ls", { ...env, JANGADA_URL: (await listing()).url })).rejects.toThrow(
    expected,
  );
});
