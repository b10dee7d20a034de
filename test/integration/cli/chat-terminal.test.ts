/** Tests what `jangada chat` displays on a pseudo-terminal, how it treats piped input, and its advice on refusals. */
import { expect, it, onTestFinished, type TestContext } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { Admin } from "../clients/closed-node.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { PROGRAM, run } from "./support.ts";

const COLUMNS = 50;
const SAID = "chat/lobby/said";

async function startedNode(): Promise<TestNode> {
  const node = await startTestNode();
  onTestFinished(() => node.close());
  return node;
}

const argumentsFor = ({ mqttPort, url }: TestNode): string[] =>
  `chat lobby --name ana --mqtt mqtt://127.0.0.1:${mqttPort} --url ${url}`.split(" ");

async function sentTo({ url }: TestNode): Promise<string[]> {
  const response = await fetch(`${url}/topic/messages?topic=${SAID}`);
  const { messages } = (await response.json()) as { messages: { payload: string }[] };
  return messages.map(({ payload }) => JSON.parse(payload).text);
}

async function enter(context: TestContext) {
  needs(context, "script");
  const node = await startedNode();
  const shell = ["sh", "-c", `stty cols ${COLUMNS}; exec "$@"`, "sh"];
  const terminal = inTerminal([...shell, process.execPath, PROGRAM, ...argumentsFor(node)], emptyFolder(), {
    TERM: "xterm",
  });
  const rows = () => expect.poll(() => terminal.rows(COLUMNS).slice(1), { timeout: PATIENCE_MS });
  const hear = (text: string) => new Jangada(node.url).publish(SAID, { id: text, from: "bia", text });
  await rows().toEqual(["ana>"]);
  return { node, terminal, rows, hear };
}

it("a typed line appears once, commands are not sent, and Ctrl-D leaves no prompt", async (context) => {
  const { node, terminal, rows, hear } = await enter(context);
  terminal.type("hello\r");
  await expect.poll(() => sentTo(node).catch(() => [])).toEqual(["hello"]);
  await hear("hi");
  await rows().toEqual(["ana> hello", "bia: hi", "ana>"]);
  for (const [line, answer] of [
    ["/help", "lists who is in the room"],
    ["/nick eve", "/nick is not a command"],
    ["/who ", "here: ana"],
    ["//etc is full", "is full"],
  ] as const) {
    terminal.type(`${line}\r`);
    await terminal.shows(answer);
  }
  terminal.type("\u0004");
  expect(await terminal.exitCode).toBe(0);
  expect(terminal.rows(COLUMNS).at(-1)).toBe("ana> //etc is full");
  expect(await sentTo(node)).toEqual(["hello", "hi", "/etc is full"]);
});

it("incoming lines appear harmlessly above an input of two rows, which Ctrl-C discards", async (context) => {
  const { node, terminal, rows, hear } = await enter(context);
  const input = [`ana> ${"a".repeat(COLUMNS - 5)}`, "b".repeat(10)];
  terminal.type(input.join("").slice(5));
  await rows().toEqual(input);
  await hear("one");
  await hear("two\u001b[2J\r\u202e");
  const heard = ["bia: one", "bia: two [2J \\u202e"];
  await rows().toEqual([...heard, ...input]);
  terminal.type("\u0003");
  expect(await terminal.exitCode).toBe(0);
  await rows().toEqual(heard);
  expect(await sentTo(node)).toHaveLength(2);
});

it("piped lines are sent as they are, even if they begin with a slash", async () => {
  const node = await startedNode();
  const { code } = await run(argumentsFor(node), { input: "/var is full\n//x\n/quit\nunsent\n" });
  expect([code, await sentTo(node)]).toEqual([0, ["/var is full", "//x"]]);
});

it.each([
  ["read", "the node refuses the room: a deny rule applies"],
  ["write", "a deny rule applies"],
])("a deny rule for %s is named as the cause, without advice to add a grant", async (right, cause) => {
  const node = await startedNode();
  const admin = await Admin.close(node.url);
  const { password } = await admin.addUser("ana", "chat/#");
  await admin.ask("POST", "/access/deny", { to: "ana", rights: [right], filter: "chat/lobby/#" });
  const env = { JANGADA_USER: "ana", JANGADA_PASSWORD: password };
  const { stderr } = await run(argumentsFor(node), { input: "hello\n", env });
  expect(stderr).toContain(cause);
  expect(stderr).not.toContain("jangada grant");
});
