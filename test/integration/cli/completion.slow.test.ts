/** Tests shell completion: the candidates for a command line, and pressing Tab in real shells. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { quoted } from "../../../common/format.ts";
import { candidatesFor } from "../../../src/cli/completion/completion.ts";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { addConsumer } from "../clients/consumer-admin.ts";
import { ALL_COMMANDS } from "./commands.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { json, node, PROGRAM, run } from "./support.ts";

const AWKWARD = "a b/$(echo x)`echo y`;*{1,2}!! \\ \"é'";
const TOPICS = ["room/1", "room/2", "mac:0a=1@b/c", "--retain", "~/x", AWKWARD];
const COMMANDS = [
  "serve",
  "pub",
  "sub",
  "request",
  "topics",
  "sessions",
  "cluster",
  "consumer",
  "doctor",
  "completion",
];

let broker: TestNode;
beforeAll(async () => {
  broker = await startTestNode();
  for (const topic of TOPICS)
    await fetch(`${broker.url}/topics/${encodeURIComponent(topic)}/messages`, { method: "POST", body: "x" });
  await addConsumer(broker.url, "jobs");
});
afterAll(() => broker.close());

function offered(line: string, url = broker.url): Promise<unknown> {
  return candidatesFor(
    { ...ALL_COMMANDS, names: COMMANDS },
    splitLine(`jangada ${line.replace("URL", `--url ${url}`)}`),
  );
}

it.each([
  ["se", ["serve", "sessions"]],
  ["help p", ["pub"]],
  ["--mqtt-p", ["--mqtt-port"]],
  ["doctor --http-p", ["--http-port"]],
  ["serve --durability ", ["fsync", "acked", "os"]],
  ["serve --config ", "files"],
  ["sub --from=", ["--from=earliest"]],
  ["completion z", ["zsh"]],
  ["sessions --json ", ["ls", "show", "rm"]],
  ["cluster add --l", ["--learner"]],
  ["cluster URL transfer ", ["1"]],
  ["topics URL show ro", ["room/1", "room/2"]],
  ["sub URL a 'ro", ["room/1", "room/2"]],
  ["consumer URL pause ", ["jobs"]],
  ["consumer URL seek jobs ", ["earliest", "latest"]],
  ["consumer URL set jobs a ro", ["room/1", "room/2"]],
  ["sub URL --consumer j", ["jobs"]],
  ["sub URL --consumer=", ["--consumer=jobs"]],
  ["pub URL room/1 ", []],
  ["pub --if-v", ["--if-version"]],
  ["request URL a --reply ro", ["room/1", "room/2"]],
  ["pub URL -- -", ["--retain"]],
  ["nothing ", []],
])('after "jangada %j", completion offers %j', async (line, expected) => {
  expect(await offered(line)).toEqual(expected);
});

it("completion omits names that look like flags or contain control characters", async () => {
  const sessions = ["a", "--json", "b\nc", "\u001b[2J"].map((clientId) => ({ clientId }));
  const { url } = await node((_, response) => json(response, 200, { sessions, next: null }));
  expect(await offered("sessions URL rm ", url)).toEqual(["a"]);
});

it("completion offers no names when the node fails or has more than one page of them", async () => {
  const { url } = await node((_, response, number) =>
    json(response, number === 1 ? 500 : 200, { topics: [{ name: "a" }], next: "a" }),
  );
  expect([await offered("sub URL ", url), await offered("sub URL ", url)]).toEqual([[], []]);
});

it.each([
  ["", false],
  ["'", true],
])(
  "after typing %j in fish, completion offers a name that starts with ~ only inside quotes (offered: %s)",
  async (typed, isOffered) => {
    const { stdout } = await run(["completion", "fish", "--", `jangada sub --url ${broker.url} ${typed}`]);
    expect([stdout.includes("room/1"), stdout.includes("~/x")]).toEqual([true, isOffered]);
  },
);

it("completion treats a backslash inside single quotes as an escape only for fish", () => {
  expect(splitLine(String.raw`jangada sub 'a\'b \\`, true).last).toBe("a'b \\");
  expect(splitLine(String.raw`jangada sub 'a\'b`).last).toBe(String.raw`a\b`);
});

it("completion omits a name with a right-to-left override", async () => {
  const topics = [{ name: "a" }, { name: "b\u202ec" }];
  const { url } = await node((_, response) => json(response, 200, { topics, next: null }));
  const { stdout } = await run(["completion", "zsh", "--", `jangada sub --url ${url} `]);
  expect(String(stdout)).toBe("a\n");
});

it.for([
  ["bash", "--norc", 'eval "$(jangada completion bash)"'],
  ["zsh", "-f", 'eval "$(jangada completion zsh)"'],
  ["fish", "--no-config", "jangada completion fish | source"],
] as const)(
  "Tab in %s completes to the exact name, including special characters",
  async ([shell, flag, setup], context) => {
    needs(context, "script", shell);
    const folder = emptyFolder();
    // This stub forwards completion to the real program, and prints the arguments of any other call.
    const program = `#!/bin/sh\n[ "$1" = completion ] && exec ${quoted(process.execPath)} ${quoted(PROGRAM)} "$@"\nprintf '<%s>' "$@"; echo\n`;
    writeFileSync(join(folder, "jangada"), program, { mode: 0o755 });
    writeFileSync(join(folder, "my file"), "");
    const terminal = inTerminal([shell, flag], folder, {
      PATH: `${folder}:${process.env["PATH"]}`,
      JANGADA_URL: broker.url,
    });
    terminal.type(`${setup}; jangada begun\n`);
    await terminal.shows("<begun>");
    for (const [keys, words] of [
      ["topics sh\tmac:0\t", "<topics><show><mac:0a=1@b/c>"],
      ["sub a\\ \t", `<sub><${AWKWARD}>`],
      ["sub 1 'a \t", `<sub><1><${AWKWARD}>`],
      ['sub 2 "a\t', `<sub><2><${AWKWARD}>`],
      ["pub --file my\t", "<pub><--file><my file>"],
    ]) {
      terminal.type(`jangada ${keys}\n`);
      await terminal.shows(`${words}\n`);
    }
  },
);
