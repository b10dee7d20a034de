/** Tests parsing access documents and mosquitto's files, with common mistakes and very large inputs. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { formatAccessFile, parseAccessFile } from "../../../src/cli/access/access-file.ts";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { assertParsable, entryLimit } from "../../../src/protocols/http/request/json-body.ts";
import { closedHost, HASH, PASSWORD } from "../http/access/closed-host.ts";
import { run } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { json, node, run as runProcess } from "./support.ts";

function saved(content: string | Buffer): string {
  const file = join(emptyFolder(), "file");
  writeFileSync(file, content);
  return file;
}

const BODY = {
  users: [{ name: "007", groups: ["@d"], blocked: true }],
  limits: [{ to: "@d", connections: 2, bytesPerSecond: 1_024 }],
};

it.each([
  'users: [{name: 007, groups: ["@d"], blocked: Yes}]\nlimits: [{to: "@d", connections: "2", bytesPerSecond: 1KiB}]',
  "---\nusers: [\n  {name: '007', groups: [&d '@d'], blocked: 'true'}, # note\n]\nlimits:\n- <<: {to: *d}\n  connections: !!int 2\n  bytesPerSecond: 0x400\n...\n",
  JSON.stringify(BODY, null, "\t"),
])("an access document parses to the same result in equivalent YAML and JSON notations (%#)", (text) => {
  expect(parseAccessFile(text, "f").body).toEqual(BODY);
});

it("an exported access document parses back unchanged, even when names look like YAML syntax", () => {
  const users = ["a:,blocked", "a:}", "null", "<<", "1e3", "- a", "a #b"].map((name) => ({
    name,
    groups: [name],
  }));
  expect(parseAccessFile(formatAccessFile({ users }), "f").body).toEqual({ users });
});

it('a JSON null is not converted to the name "null"', () => {
  const { body } = parseAccessFile('{"users": [{"name": null, "passwordHash": null, "groups": null}]}', "f");
  expect(body).toEqual({ users: [{ name: null, passwordHash: null, groups: [] }] });
});

it("a document with curly quotes gives a warning with the line number", () => {
  expect(parseAccessFile("users: []\ngrants:\n- {to: “@d”}", "f").warnings).toEqual([
    expect.stringContaining("line 3: curly"),
  ]);
});

const doubling = Array.from({ length: 30 }, (_, at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]`);

it.each([
  ["users: []\n---\ngrants: []", "a second document begins"],
  ["users:\n\t- name: a", "is not YAML: it is indented with a tab at line 2"],
  ['{\n"users": [],\n// none\n"grants": []\n}', "comments begin with #"],
  ["users: []\nusers: []", "is not YAML: duplicated mapping key at line 2"],
  ["```yaml\nusers: []\n```", "line 1 is a fence of Markdown"],
  ["users:\n  - name: a\n    blocked:\u00a0true\n    groups: []", "line 3 has a no-break space"],
  ["users: &a [*a]", "once its aliases are written out"],
  [`a0: &a0 ${"x".repeat(10_000)}\n${doubling.join("\n")}`, "once its aliases are written out"],
  ["[".repeat(1_000), "nesting"],
])("an invalid document fails with an error that names the cause (%#)", (text, cause) => {
  expect(() => parseAccessFile(text, "f")).toThrow(cause);
});

it.each([
  ["NFC", ""],
  ["NFD", expect.stringMatching(/line 2 has a letter and its accent as separate characters/)],
])("access apply warns of a name only if it is not in NFC: %s", async (form, stderr) => {
  const { url } = await node((_request, response) => json(response, 200, { changes: [], closed: false }));
  const file = saved("grants: []\nusers: [{name: joão}]\n".normalize(form));
  expect(await runProcess(["access", "apply", file, "--url", url])).toMatchObject({ code: 0, stderr });
});

it("access apply handles 20,000 users in a 64 MiB heap, and refuses a file with too many entries", async () => {
  const { url, seen } = await node((_request, response) =>
    json(response, 200, { changes: [], closed: false }),
  );
  const apply = (text: string) =>
    runProcess(["access", "apply", saved(text), "--url", url], {
      env: { NODE_OPTIONS: "--max-old-space-size=64" },
    });
  const users = Array.from({ length: 20_000 }, (_, at) => ({
    name: `d${at}`,
    passwordHash: HASH,
    groups: ["@d"],
  }));
  expect(await apply(JSON.stringify({ users, grants: [] }, null, 2))).toMatchObject({ code: 0 });
  expect(JSON.parse(String(seen[0]?.body)).users).toHaveLength(20_000);
  for (const text of [`{"users":[${"{},".repeat(2_000_000)}{}]}`, `a: ${"b\r\n ".repeat(2_000_000)}`])
    expect((await apply(text)).stderr).toContain("more entries or lines");
});

it("an endless file is refused with an error that names the file and the size limit", async () => {
  const { url } = await node(() => undefined);
  const { stderr } = await run(["access", "apply", "/dev/zero", "--url", url]);
  expect(stderr).toContain("/dev/zero is larger than 32MiB");
});

it("the node accepts an access document with quoted numbers, and with keywords in any letter case", async () => {
  const host = await closedHost();
  const { json: answer } = await host.admin("PUT /access?dryRun=true", {
    users: [{ name: "root", groups: ["@admins"] }, { name: "ann", blocked: "True" }, { name: "bob" }],
    grants: [{ to: "ann", right: "Read", filter: "a" }],
    limits: [{ to: "ann", connections: "5" }],
  });
  expect(answer.changes).toEqual(["set user ann: blocked", "grant ann read a", "limit ann: connections 5"]);
});

it("a body that is too deep, too large or has an invalid entry gets a 400 that names the cause", async () => {
  const host = await closedHost();
  const fields = Object.fromEntries(Array.from({ length: 1_001 }, (_, at) => [`k${at}`, 1]));
  const issuers = Array.from({ length: 10_001 }, () => ({ name: "i" }));
  for (const [line, body, fault] of [
    ["PUT /access", "[".repeat(1_000_000), "nested more than 32 levels"],
    ["POST /topics", `{"name":${"[".repeat(33)}`, "nested more than 32 levels"],
    ["PUT /access", fields, "more than 1000 fields"],
    ["PUT /access", `{"users":[{"name":"a"}${",{}".repeat(100_000)}],"grants":[]}`, "users.1.name"],
    ["PUT /access", { users: [{ Name: "a" }], grants: [] }, 'users.0: Unrecognized key: "Name"'],
    ["PUT /access", { users: [], grants: [], issuers }, "at most 10000"],
  ] as const) {
    const { status, json: answer } = await host.admin(line, body);
    expect([status, answer.detail]).toEqual([400, expect.stringContaining(fault)]);
  }
});

it("the size check before parsing counts objects and values, but not brackets inside strings", () => {
  expect(() => assertParsable("[{},{},{}]", entryLimit(2, ""))).toThrow("more than 2 objects or 12 values");
  expect(() => assertParsable(JSON.stringify(Array(13).fill([])), entryLimit(2, ""))).toThrow("12 values");
  expect(() =>
    assertParsable(JSON.stringify([{ a: `\\"${"[{,:".repeat(2_000)}\\` }, {}]), entryLimit(2, "")),
  ).not.toThrow();
});

it("access import reports each mosquitto ACL line that it cannot translate exactly, and suggests a command that fixes it", async () => {
  const host = await closedHost();
  const env = { JANGADA_URL: host.url, JANGADA_USER: "root", JANGADA_PASSWORD: PASSWORD };
  const acl = saved(
    "pattern read home/#\npattern deny home/safe/#\nuser -o'k\ntopic read home/safe/1\nuser a/b\npattern write d/%u\n",
  );
  const filters = (to: string): string[] => host.broker.state.access.grantsTo(to).map(({ filter }) => filter);
  const dry = await run(["access", "import", "--acl", acl, "--dry-run"], { env });
  expect([String(dry.stdout), filters("a/b")]).toEqual([
    "would import 0 users, 7 grants and 4 deny rules\n",
    [],
  ]);

  const { stderr } = await run(["access", "import", "--acl", acl], { env });
  expect(stderr).toBe(dry.stderr);
  expect(stderr).toMatch(
    /line 1: left out .* deny in line 2, .*\n.*other than "safe".*\n.*more than mosquitto.*\n.*line 6: %u /,
  );
  expect([filters("-o'k"), filters("a/b")]).toEqual([["home/safe/1"], ["home/#", "d/a/b"]]);
  const offer = /: jangada (grant .*)/.exec(stderr)?.[1]?.replace("NAME", "hall");
  await run(splitLine(`${offer} `).words, { env });
  expect(filters("-o'k")).toEqual(["home/safe/1", "home/hall/#"]);
});
