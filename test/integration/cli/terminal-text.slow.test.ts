/** Tests that control characters from clients are escaped before a command or a node's log prints them to a terminal. */
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { candidatesFor } from "../../../src/cli/completion/completion.ts";
import { splitLine } from "../../../src/cli/completion/shell-words.ts";
import { startTestNode } from "../../support/test-node.ts";
import { startTlsNode } from "../tls/support.ts";
import { ALL_COMMANDS } from "./commands.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";
import { PROGRAM, run } from "./support.ts";

const NAME = "a\u202eb\u2028c";
const ESCAPED = String.raw`a\u202eb\u2028c`;

it("the commands escape names and payloads on a terminal, but not in a pipe", async (context) => {
  needs(context, "script");
  const { url, mqttPort, close } = await startTestNode();
  onTestFinished(close);
  const client = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { clientId: NAME, clean: false });
  await client.publishAsync(NAME, NAME, { qos: 1 });
  await client.endAsync();
  const sub = "sub # --from earliest --count 1";
  for (const line of ["topics ls", "sessions ls", "sessions ls --json", sub]) {
    const terminal = inTerminal([process.execPath, PROGRAM, ...line.split(" "), "--url", url], emptyFolder());
    await terminal.exitCode;
    expect(await terminal.shows(ESCAPED), line).not.toMatch(/[\u202e\u2028]/);
  }
  expect(String((await run([...sub.split(" "), "--url", url])).stdout)).toBe(`${NAME}\n`);
});

it("an error message escapes the input that it quotes", async () => {
  expect((await run(["sessions", "ls", `${NAME}\u009b`])).stderr).toContain(`${ESCAPED}\\u009b`);
});

it("a node on a terminal escapes its log", async (context) => {
  needs(context, "script");
  const terminal = inTerminal(
    [process.execPath, PROGRAM, "serve", "--http-port", "0", "--mqtt-port", "0"],
    emptyFolder(),
  );
  const [url] = /http:\/\/127\.0\.0\.1:\d+/.exec(await terminal.shows("http://127.0.0.1:"))!;
  await fetch(`${url}/healthz?${encodeURIComponent(NAME)}=1`);
  expect(await terminal.shows(ESCAPED)).not.toMatch(/[\u202e\u2028]/);
  terminal.type("\u0003");
  await terminal.exitCode;
});

it("completion sends no parameter that the node would log as unknown", async () => {
  const { node, lines, close } = await startTlsNode();
  onTestFinished(close);
  for (const typed of [
    "sub URL a",
    "sessions URL rm a",
    "cluster URL remove 1",
    "user URL rm a",
    "grant URL @",
    "issuer URL rm a",
  ])
    await candidatesFor(
      ALL_COMMANDS,
      splitLine(`jangada ${typed.replace("URL", `--url http://${node.http}`)}`),
    );
  expect(lines.filter((line) => "parameter" in line)).toEqual([]);
});
