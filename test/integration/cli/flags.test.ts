/** Tests that a command that changes state never silently ignores a flag or an argument. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { nodeOptions } from "../../../src/cli/remote/select-node.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { commandNamed } from "./commands.ts";
import { run } from "./in-process.ts";
import { problem, type StandIn, standIn } from "./support.ts";

/** Every subcommand that changes state on a node, with valid arguments. */
const CHANGES: readonly string[] = [
  "pub t x",
  "pub t {} --patch",
  "pub t x --retain --if-absent",
  "pub t x --cron @daily --key k",
  "request t x",
  "topics create t",
  "topics delete t --yes",
  "topics delete --prefix t",
  "topics erase",
  "retention set t --age 9y --yes",
  "retention rm t --yes",
  "schema rm t",
  ...["set a t --when >1", "rm a", "mute a --for 1h", "forget a t"].map((verb) => `alarm ${verb}`),
  ...[
    "add c t --yes",
    "set c t --yes",
    "pause c",
    "resume c",
    "seek c latest --yes",
    "redrive c 1",
    "discard c 1",
  ].map((verb) => `consumer ${verb}`),
  "consumer rotate c",
  "consumer test c",
  "consumer rm c --yes",
  "delayed rm t k",
  "delayed clear t",
  "sessions rm c --yes",
  "presence clients on",
  ...["add 2 127.0.0.1:1", "remove 2", "promote 2", "transfer 2"].map((verb) => `cluster ${verb}`),
  ...["add bo", "rm ana --yes", "passwd ana", "block ana", "unblock ana"].map((verb) => `user ${verb}`),
  ...["join ana @b", "leave ana @admins", "limit ana --connections 9"].map((verb) => `user ${verb}`),
  "grant ana read t",
  "revoke ana read t",
  "deny add ana read t",
  "deny rm ana read t",
  "issuer add i --audience a --algorithms RS256 --jwks-url https://127.0.0.1:1",
  "issuer set i --allow-delayed",
  "issuer rm i",
  ...["revoke", "restore"].map((verb) => `token ${verb} --issuer i --id a`),
  ...["revoke", "restore"].map((verb) => `certs ${verb} --serial 01`),
  "share set s --order topic",
  ...["add $share/s/t", "seek $share/s/t latest --yes", "rm $share/s/t --yes"].map((verb) => `share ${verb}`),
  ...["redrive", "discard"].map((verb) => `share ${verb} $share/s/t 1`),
  "ticket t",
  "import rm t",
  "access apply FILE --yes",
  "access import --acl FILE",
];
/** Subcommands that read or change files, or that need a damaged node. */
const OTHER_CHANGES: readonly string[] = [
  "backup OUT",
  "restore FILE --data-dir OUT",
  "recover --data-dir OUT",
  "damage give-up",
  "retention apply",
  "schema set t FILE",
  "import csv FILE --topic t",
  "import influx FILE --topic t",
  "import json FILE",
  "import mosquitto FILE --out OUT",
  ...["init", "client ana", "renew ana"].map((verb) => `certs ${verb} --dir OUT`),
];
const READS =
  /^(serve|sub|history|series|trace|top|chat|bench|doctor|completion)$| (ls|show|check|export|why|status|failing|dead|job|revoked)$/;

/** Flags that restrict, postpone or preview a change in other commands. Silently ignoring one could destroy data. */
const GUARDS = ["dry-run", "preview", "before", "since", "if-version", "if-match", "zone", "delay", "prefix"];
/** Flags that do not affect the request: connection and output options, the password prompt and --yes. */
const HARMLESS = new Set([...Object.keys(nodeOptions), "json", "ask", "yes"]);
const VALUES = [
  "2",
  "2MiB",
  "https://127.0.0.1:2",
  "refuse",
  "payload",
  "slack",
  "topic",
  "to",
  "5.0",
  "both",
  "messages",
];

let node: TestNode;
let recorder: StandIn;
let folder: string;
let sent: string[] = [];

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "jangada-flags-"));
  await writeFile(join(folder, "file"), "users: []\ngrants: []\n");
  node = await startTestNode();
  await new Jangada(node.url).users.create("ana", { password: "a long password", groups: ["@admins"] });
  const authorization = `Basic ${btoa("ana:a long password")}`;
  recorder = await standIn(async ({ method, url, headers, body }, response) => {
    if (method === "GET") {
      const answer = await fetch(node.url + url, { headers: { authorization } });
      response.writeHead(answer.status).end(await answer.text());
      return;
    }
    // This request is the CLI's probe for whether the node supports delays.
    if (/key=\d+-\d+-/.test(url)) return problem(response, 404, "delayed_not_found", "none");
    const key = String(headers["idempotency-key"]).replace(/^[\w+/=]{24}$/, "");
    const guards = [headers["if-match"], headers["if-none-match"], headers["content-type"], key];
    sent.push(`${method} ${url} ${guards} ${body}`);
    problem(response, 400, "invalid_request", "recorded");
  });
});
afterAll(async () => {
  await Promise.all([node.close(), recorder.close(), rm(folder, { recursive: true })]);
});

async function attempt(line: string, ...more: string[]): Promise<{ code: number | null; sent: string }> {
  sent = [];
  const words = [...line.split(" "), ...more].map((word) =>
    /^(FILE|OUT)$/.test(word) ? join(folder, word.toLowerCase()) : word,
  );
  const { code } = await run(words, { env: { JANGADA_URL: recorder.url } });
  return { code, sent: sent.join("\n") };
}

function withValue(line: string, flag: string): string[] {
  const kind = commandNamed(line.split(" ")[0] ?? "").options?.[flag]?.kind;
  if (kind === undefined || kind.placeholder === "") return [`--${flag}`];
  if (/^(FILE|PATH)$/.test(kind.placeholder)) return [`--${flag}`, "FILE"];
  return [`--${flag}`, VALUES.find((value) => kind.schema.safeParse(value).success) ?? "no value fits"];
}

it("the tables in this file list every CLI subcommand that changes state", async () => {
  const help = (await run(["--help"])).stdout.toString();
  const commands = [...help.matchAll(/^ +jangada ([a-z]+) /gm)].map(([, name = ""]) => commandNamed(name));
  expect(commands.length).toBeGreaterThan(25);
  for (const { name, verbs, options = {} } of commands) {
    const all = verbs === undefined ? [name] : [...verbs.words.keys()].map((verb) => `${name} ${verb}`);
    for (const verb of all.filter((one) => !READS.test(one)))
      expect(
        [...CHANGES, ...OTHER_CHANGES].some((line) => `${line} `.startsWith(`${verb} `)),
        verb,
      ).toBe(true);
    if (verbs === undefined || verbs.words.size === 1) continue;
    const own = Object.keys(options).filter((flag) => !(flag in nodeOptions) && flag !== "json");
    expect(
      own.filter((flag) => !(flag in verbs.onlyWith)),
      name,
    ).toEqual([]);
  }
});

it.each(CHANGES)("jangada %s never silently ignores a flag or an extra argument", async (line) => {
  const { sent: plain } = await attempt(line);
  expect(plain).not.toBe("");
  const flags = new Set([...Object.keys(commandNamed(line.split(" ")[0] ?? "").options ?? {}), ...GUARDS]);
  const ignored: string[] = [];
  for (const flag of flags) {
    if (HARMLESS.has(flag) || line.includes(`--${flag}`)) continue;
    // Skip --erase: it only adds a second request after the deletion succeeds, and the mock node refuses the deletion.
    if (flag === "erase" && line.startsWith("topics delete")) continue;
    // Skip --retain with --patch, because a patch is always retained and the flag changes nothing.
    if (flag === "retain" && line.includes("--patch")) continue;
    if ((await attempt(line, ...withValue(line, flag))).sent === plain) ignored.push(flag);
  }
  expect(ignored).toEqual([]);
  // Skip redrive and discard: they send one request per id, so an extra argument does not change their first request.
  if (!/redrive|discard/.test(line)) expect((await attempt(line, "more")).sent).not.toBe(plain);
});

it.each(OTHER_CHANGES)(
  "jangada %s rejects extra arguments, and safety flags such as --dry-run that it does not support",
  async (line) => {
    const { options = {} } = commandNamed(line.split(" ")[0] ?? "");
    for (const flag of GUARDS.filter((guard) => !(guard in options)))
      expect(await attempt(line, `--${flag}`), flag).toEqual({ code: 2, sent: "" });
    // An import of readings takes several files, so its extra argument is a file that cannot be read.
    const takesFiles = /^import (csv|influx|json) /.test(line);
    expect(await attempt(line, "more")).toEqual({ code: takesFiles ? 1 : 2, sent: "" });
    expect(await readdir(folder)).toEqual(["file"]);
  },
);

it.each([
  "pub t x --retain --if-version 1-0-abcd --if-version 2-0-abcd",
  "topics delete --prefix heat/old/ --prefix heat/ --yes",
  "topics delete t --yes=false",
  "delayed clear --of ana --of bo --yes",
  "request t x --client a --client b",
])("jangada %s is a usage error, because a flag that restricts the change would be ignored", async (line) => {
  expect(await attempt(line)).toEqual({ code: 2, sent: "" });
});

it("a repeated flag that does not restrict the change uses its last value and prints a warning", async () => {
  sent = [];
  const { stderr } = await run("pub t x --qos 0 --qos 2".split(" "), { env: { JANGADA_URL: recorder.url } });
  expect([stderr, sent]).toEqual([
    expect.stringContaining("warning: flag --qos: given more than once"),
    [expect.stringContaining("qos=2")],
  ]);
});
