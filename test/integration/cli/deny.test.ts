/** Tests `jangada deny`, and how the other commands show deny rules, against a real node. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import mqtt from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { candidatesFor } from "../../../src/cli/completion/completion.ts";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { ALL_COMMANDS } from "./commands.ts";
import { jangada, type Said } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";

let broker: TestNode;
let password: string;
const admin = (line: string): Promise<Said> => jangada(line, { JANGADA_DATA_DIR: broker.dataDir });
const out = async (line: string): Promise<string> => (await admin(line)).out;
const guest = (line: string): Promise<Said> =>
  jangada(`${line} --user ana`, { JANGADA_URL: broker.url, JANGADA_PASSWORD: password });

function saved(content: string): string {
  const file = join(emptyFolder(), "file");
  writeFileSync(file, content);
  return quoted(file);
}

async function denyUntilTestEnds(rule: string): Promise<void> {
  await admin(`deny ${rule}`);
  onTestFinished(async () => void (await admin(`deny rm ${rule}`)));
}

beforeAll(async () => {
  broker = await startTestNode();
  await admin("user add alice --groups @admins");
  password = (await out("user add ana --groups guests")).trim();
  await admin("grant @guests read,write house/#");
});
afterAll(() => broker.close());

it("a deny rule is added, shown by ls, user show and access why, and removed", async () => {
  const rule = "@guests read,write 'house/locks/#'";
  expect(await admin(`deny ${rule}`)).toEqual({ out: `denied ${rule}\n`, notes: "" });
  await expect(guest("pub house/locks/1 open")).rejects.toThrow(
    /a deny rule applies, which no grant overrides; an administrator sees the cause with jangada access why$/,
  );
  expect(await out("deny ls")).toBe("@guests\tread\thouse/locks/#\n@guests\twrite\thouse/locks/#\n");
  expect(await out("deny ls ana")).toBe("");
  expect(await out("user show ana")).toContain("deny: @guests write 'house/locks/#'\n");
  expect(JSON.parse(await out("user show ana --json")).deny).toHaveLength(2);
  expect(await out("access why ana write house/locks/1")).toMatch(
    /^refused: .*\n {2}by deny @guests write 'house\/locks\/#'\n/,
  );
  expect(await admin(`deny rm ${rule}`)).toEqual({ out: `removed the deny rule ${rule}\n`, notes: "" });
  await guest("pub house/locks/1 open");
  expect(JSON.parse(await out("user show ana --json"))).not.toHaveProperty("deny");
  await expect(admin(`deny rm ${rule}`)).rejects.toMatchObject({ code: "deny_rule_not_found" });
});

it("clients show says that a deny rule refused an MQTT client's publish or subscription", async () => {
  await denyUntilTestEnds("ana read,write house/locks/#");
  const attempts: Record<string, (client: mqtt.MqttClient) => Promise<unknown>> = {
    publisher: (client) => client.publishAsync("house/locks/1", "open", { qos: 1 }),
    subscriber: (client) => client.subscribeAsync("house/locks/+"),
    worker: (client) => client.subscribeAsync("$share/all/house/locks/#"),
  };
  for (const [clientId, attempt] of Object.entries(attempts)) {
    const options = { clientId, username: "ana", password, protocolVersion: 5 } as const;
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${broker.mqttPort}`, options);
    onTestFinished(() => client.endAsync());
    await expect(attempt(client)).rejects.toThrow(/Not authorized/);
    const shown = await out(`clients show ${clientId}`);
    expect(shown).toContain("because a deny rule applies");
    expect(shown).not.toContain("jangada grant");
  }
});

it("grant and deny rm warn of a deny rule that still applies, and revoke does not call denied access allowed", async () => {
  await denyUntilTestEnds("@users read house/locks/#");
  const warning = "is still forbidden by the deny rule @users read 'house/locks/#'";
  expect((await admin("grant ana read house/locks/1")).notes).toContain(`it ${warning}`);
  expect((await admin("revoke ana read house/locks/1")).notes).toBe("");
  await admin("deny ana read house/#");
  expect((await admin("deny rm ana read house/#")).notes).toContain(`a part ${warning}`);
});

it.each([
  ["@guest read a", /no user is in @guest yet.*@guests/],
  ["ana read house/*", /\* and > are plain characters/],
  ["alice read a", /has no effect/],
])("deny %s warns of a probable mistake", async (rule, warning) => {
  expect((await admin(`deny ${rule}`)).notes).toMatch(warning);
  await admin(`deny rm ${rule}`);
});

it.each([
  ["", "deny needs one of add, ls, rm"],
  ["list", "unknown command deny list"],
  ["remove ana read a", "unknown command deny remove"],
  ["ana read", "needs WHO"],
  ["ana read a b", "too many arguments: b"],
  ["ana raed a", '"raed" is not a permission'],
  ["rm read a", "deny rm needs WHO"],
])("deny %s is a usage error", (args, message) => expect(admin(`deny ${args}`)).rejects.toThrow(message));

it("user rm says that the user's deny rules remain", async () => {
  await admin("user add bia");
  await denyUntilTestEnds("bia read a");
  expect((await admin("user rm bia")).notes).toContain("the deny rules for bia remain");
});

it("deny add takes a user who is named like a subcommand", async () => {
  await admin("deny add ls read a");
  expect(await out("deny ls ls")).toBe("ls\tread\ta\n");
  await admin("deny rm ls read a");
});

it.each([
  ["", ["add", "ls", "rm"]],
  ["@g", ["@guests"]],
  ["ana r", ["read", "read,write"]],
  ["rm an", ["ana"]],
  ["ls @g", ["@guests"]],
])("completion offers the right candidates for deny %s", async (rest, expected) => {
  const line = splitLine(`jangada deny --url ${broker.url} --data-dir ${quoted(broker.dataDir)} ${rest}`);
  expect(await candidatesFor(ALL_COMMANDS, line)).toEqual(expected);
});

it("an access file holds deny rules, and a key deny without entries removes them", async () => {
  const before = await out("access export");
  expect(before).not.toContain("deny");
  await admin("deny @guests write house/%u/key");
  const exported = await out("access export");
  expect(exported).toContain('deny:\n  - {to: "@guests", right: write, filter: house/%u/key}\n');
  expect(await out(`access apply ${saved(exported)}`)).toBe("nothing to change\n");
  expect((await admin(`access apply ${saved(before)}`)).notes).toContain("keeps its deny rules");
  const mistyped = 'users: []\ngrants: []\ndeny:\n  - {to: ana, right: "read,write", filter: a}';
  await expect(admin(`access apply ${saved(mistyped)}`)).rejects.toThrow(/line 4: .*write one rule each/);
  expect(await out(`access apply ${saved(`${before}deny:\n`)}`)).toBe(
    "remove deny @guests write house/%u/key\n1 change made\n",
  );
  expect(await out("access export")).toBe(before);
});
