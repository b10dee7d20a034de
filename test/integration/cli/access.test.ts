/** Tests the commands `user`, `grant`, `revoke`, `issuer` and `access` against a real node. */
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { SignJWT } from "jose";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { candidatesFor } from "../../../src/cli/completion/completion.ts";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { ALL_COMMANDS } from "./commands.ts";
import { jangada, type Said } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { json, node } from "./support.ts";

let broker: TestNode;
const admin = (line: string): Promise<Said> => jangada(line, { JANGADA_DATA_DIR: broker.dataDir });
const out = async (line: string): Promise<string> => (await admin(line)).out;

function saved(content: string | Buffer): string {
  const file = join(emptyFolder(), "file");
  writeFileSync(file, content);
  return quoted(file);
}

beforeAll(async () => {
  broker = await startTestNode();
  for (const line of [
    "user add alice --groups @admins",
    "user add joão --groups devices",
    "grant @devices readwrite d/%u/#",
  ])
    await admin(line);
});
afterAll(() => broker.close());

it("each user subcommand, from add to rm, takes effect", async () => {
  const publish = (password: string): Promise<unknown> =>
    jangada("pub 'd/b &b/x' 1 --user 'b &b'", { JANGADA_URL: broker.url, JANGADA_PASSWORD: password }).then(
      () => "done",
      ({ code }) => code,
    );
  const first = await out("user add 'b &b'");
  for (const [line, outcome] of [
    ["join 'b &b' @devices", "done"],
    ["leave 'b &b' devices", "not_authorized"],
    ["join 'b &b' devices", "done"],
    ["block 'b &b'", "login_failed"],
    ["unblock 'b &b'", "done"],
  ]) {
    await admin(`user ${line}`);
    expect(await publish(first), line).toBe(outcome);
  }
  const { password } = JSON.parse(await out("user passwd 'b &b' --json"));
  expect([await publish(first), await publish(password)]).toEqual(["login_failed", "done"]);
  await admin("user limit 'b &b' --connections 2 --bytes-per-second 1KiB");
  await admin("user limit 'b &b' --connections 0");
  const limits = "limits of b &b: bytes-per-second 1024\n";
  expect(await out("user limit 'b &b'")).toBe(limits);
  expect(await out("user show 'b &b'")).toContain(`grant: @devices write 'd/%u/#'\n${limits}`);
  await admin("user passwd 'b &b' --no-password");
  expect(await out("user ls --prefix b")).toBe("b &b\ttoken\t@devices\n");
  await admin("user limit 'b &b' --bytes-per-second 0");
  expect((await admin("user rm 'b &b'")).notes).toContain("user block");
  expect(await out("user ls --prefix b")).toBe("");
});

it("user ls fetches every page", async () => {
  const { url } = await node((request, response) => {
    const name = request.url.includes("after=a") ? "b" : "a";
    json(response, 200, {
      users: [{ name, hasPassword: true, groups: [], blocked: false }],
      next: name === "a" ? "a" : null,
    });
  });
  expect(await out(`user ls --url ${url}`)).toBe("a\tpassword\t-\nb\tpassword\t-\n");
});

it.each([
  ["joão read a/+", /^$/, /^$/],
  ["joao read a", /no user joao.*did you mean joão/, /^$/],
  ["devices read a", /did you mean @devices/, /^$/],
  ["@device read a", /no user is in @device /, /^$/],
  ["joão read /#", /single quotes/, /^$/],
  ["joão read a/*", /wildcards/, /^$/],
  ["@everyone write a", /unauthenticated clients/, /^$/],
  ["joão read d/joão/x", /^$/, /it is still allowed by the grant @devices read 'd\/%u\/#'\n$/],
  ["joão WRITE d/#", /^$/, /a part is still allowed/],
  ["alice read a", /^$/, /@admins have every permission/],
])(
  'granting "%s" prints notes that match %s, and revoking it prints notes that match %s',
  async (words, granting, revoking) => {
    expect((await admin(`grant ${words}`)).notes).toMatch(granting);
    expect((await admin(`revoke ${words}`)).notes).toMatch(revoking);
  },
);

it.each([
  ["user add alice", "exists"],
  ["user add @a", "not a user's name"],
  ["user add a hunter2", /^(?!.*hunter2).*--ask/],
  ["user ls --user a:hunter2", /^(?!.*hunter2).*JANGADA_PASSWORD/],
  ["user add a --ask --no-password", "not together"],
  ["user show ali", "there is no user ali"],
  ["user leave joão @users", "groups: @devices"],
  ["grant read joão a", "after the user or group comes read"],
  ["grant joão read", "grant needs"],
  ["revoke @devices read d/#", "read d/%u/#"],
  ["issuer add x --audience a", "either --keys or --jwks-url"],
  ["access why @devices read a", "name one of its users"],
  ["access import", "needs --passwords"],
])("%s fails with an error that names the cause", (line, expected) =>
  expect(admin(line)).rejects.toThrow(expected),
);

it.each([
  ["joão write d/joão/x", /^allowed: .*\n {2}by @devices write/],
  ["joão write d/x", /^refused: .*\n {2}has @devices write/],
  ["x write d/x --groups devices", /^allowed/],
  ["@anonymous read d --json", /"allowed":false/],
])("access why %s explains the decision", async (words, expected) =>
  expect(await out(`access why ${words}`)).toMatch(expected),
);

it("JANGADA_TOKEN is accepted until its issuer is removed", async () => {
  const { privateKey } = generateKeyPairSync("ed25519");
  const file = saved(privateKey.export({ type: "pkcs8", format: "pem" }));
  await admin(
    `issuer add id --audience j --algorithms EdDSA --keys ${file} --user-claim n --groups-claim g --user-prefix p-`,
  );
  expect(await out("issuer ls")).toBe("id\tj\tEdDSA\tstored keys\tuser prefix: p-\n");
  expect(await out(`access apply ${saved(await out("access export"))}`)).toBe("nothing to change\n");
  const token = await new SignJWT({ iss: "id", aud: "j", n: "x", g: ["devices"] })
    .setProtectedHeader({ alg: "EdDSA" })
    .setExpirationTime("1h")
    .sign(privateKey);
  const env = { JANGADA_URL: broker.url, JANGADA_TOKEN: `Bearer ${token}\n` };
  expect((await jangada("pub d/p-x 1", env)).out).toMatch(/^\d/);
  await admin("issuer rm id");
  await expect(jangada("pub d/p-x 1", env)).rejects.toThrow("check JANGADA_TOKEN");
});

it("applying an edited access export twice changes nothing more, and preserves names such as 007 and null", async () => {
  const before = await out("access export --with-hashes");
  const edited = (await out("access export --no-hashes"))
    .replace("users:\n", 'users:\n  - name: 007\n  - name: null\n  - name: "a, b: #}"\n')
    .replace("limits: []", "limits:");
  expect([before.includes("passwordHash"), edited.includes("passwordHash")]).toEqual([true, false]);
  const file = saved(Buffer.from(`\ufeff${edited.replaceAll("\n", "\r\n")}`, "utf16le"));
  expect(await out(`access apply ${file} --dry-run`)).toMatch(/user 007.*\n3 changes would be made\n$/s);
  expect(await out(`access apply ${file}`)).toContain("3 changes made");
  for (const again of [file, saved(await out("access export")), saved(await out("access export --json"))])
    expect(await out(`access apply ${again}`)).toBe("nothing to change\n");
  await admin(`access apply ${saved(before)}`);
  expect(await out("access export --with-hashes")).toBe(before);
});

it.each([
  ["", "begin with jangada access export"],
  ["users:\n  - name: alice", "grants"],
  ["users: []\ngrants:\n  - to: @devices", /line 3; .*needs quotes/],
  ["users: []\ngrants:\n  - filter: #", /line 3: filter has no value/],
  ["users: []\ngrants:\n  - {to: a, right: raed, filter: a}", /line 3: .*right/],
  ["users:\n  - name: joão", /line 2 is not UTF-8/],
])("access apply refuses the file %j and names the cause", (text, expected) =>
  expect(admin(`access apply ${saved(Buffer.from(text, "latin1"))}`)).rejects.toThrow(expected),
);

it.each([
  ["user", "show j", ["joão"]],
  ["user", "add j", []],
  ["grant", "@d", ["@devices"]],
  ["revoke", "a r", ["read", "read,write"]],
  ["access", "apply ", "files"],
])("completion offers the right candidates for %s %s", async (name, rest, expected) => {
  const line = splitLine(`jangada ${name} --url ${broker.url} --data-dir ${quoted(broker.dataDir)} ${rest}`);
  expect(await candidatesFor(ALL_COMMANDS, line)).toEqual(expected);
});

it("grant and access apply warn about an unknown placeholder", async () => {
  const own = await startTestNode();
  onTestFinished(() => own.close());
  const said = async (line: string) => (await jangada(line, { JANGADA_DATA_DIR: own.dataDir })).notes;
  const warning = 'warning: "t/%g/#": %g is no placeholder';
  expect((await said("grant @users read,write t/%g/#")).split(warning)).toHaveLength(2);
  expect(await said("grant @users read t/%u/%c/%%g")).not.toContain("placeholder");
  const file = saved('users: []\ngrants:\n  - {to: "@everyone", right: read, filter: t/%g/#}');
  expect(await said(`access apply ${file} --dry-run`)).toContain(warning);
  expect(await said(`access apply ${file}`)).toContain(warning);
});
