/** Types the commands that the dashboard and the overview suggest into real shells, to check that users' text is quoted safely. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { followLines, publishLines } from "../../../clients/dashboard/src/command-lines.ts";
import type { NodeReport } from "../../../src/services/overview/base/report.ts";
import { floodProblems } from "../../../src/services/overview/health/problems.ts";
import { emptyFolder, inTerminal, needs } from "./pseudo-terminal.ts";

const TEXTS = [
  String.raw`a\'; echo ran; echo \'`,
  "two\\\\ and one at the end\\",
  'it\'s $(echo ran) `echo ran` (echo ran) $HOME "!!" {a,b} * ~ #',
  "%self",
  "=ls",
  "a\u0003echo ran\r",
  "\u001b[201~\u0015echo ran\n!! ^a^b",
  "a\tb!c\u009b\u202e\u2028é",
];
const HOME = new URL("http://127.0.0.1:8080/");
const PLACE = { mqttPort: 1883, mqttAdvertise: null };

function remedyFor(user: string): string {
  const rates = { messagesIn: 1_000, bytesIn: 0, messagesOut: 0, bytesOut: 0 };
  const clients = [{ id: "c", edge: "mqtt", node: "1", address: "a", user, rates }];
  const [problem] = floodProblems([{ now: rates, clientCount: 1, clients } as NodeReport]);
  return problem!.remedy.split("`")[1]!;
}

/** Returns each command line with the arguments that its program must receive. */
function linesFor(text: string): readonly (readonly [string, readonly string[]])[] {
  const [curl, mqtt] = publishLines(HOME, { topic: "t", payload: text, retain: false, qos: 1 }, PLACE);
  const url = `${HOME}topic/messages?topic=t`;
  return [
    [followLines(HOME, text, "", PLACE, text).at(-1)!.line, ["-u", text, "-P", "secret", "-t", text, "-v"]],
    [curl!.line, ["-H", "Content-Type: text/plain", "--data-raw", text, url]],
    [mqtt!.line, ["-t", "t", "-m", text, "-q", "1"]],
    [remedyFor(text), ["user", "limit", text, "--publishes-per-second", "100"]],
  ];
}

it.for([
  ["bash", "--norc"],
  ["zsh", "-f"],
  ["fish", "--no-config"],
] as const)("%s passes the quoted text to each program unchanged", async ([shell, flag], context) => {
  needs(context, "script", shell);
  const folder = emptyFolder();
  // The stub prints its arguments in hexadecimal, which the terminal does not alter.
  const program = `#!/bin/sh\necho "<$(printf '%s\\0' "$@" | od -An -v -tx1 | tr -d ' \\n')>"\n`;
  for (const name of ["curl", "mosquitto_sub", "mosquitto_pub", "jangada"])
    writeFileSync(join(folder, name), program, { mode: 0o755 });
  const env = { PATH: `${folder}:${process.env["PATH"]}`, JANGADA_PASSWORD: "secret" };
  const terminal = inTerminal([shell, flag], folder, env);
  const shown = (words: readonly string[]): string =>
    `<${Buffer.from(`${words.join("\0")}\0`).toString("hex")}>`;
  terminal.type("jangada begun\n");
  await terminal.shows(shown(["begun"]));
  for (const [line, words] of TEXTS.flatMap(linesFor)) {
    terminal.type(`${line}\n`);
    await terminal.shows(shown(words));
  }
});

it("a user's name with a leading dash does not become a flag", () => {
  expect(remedyFor("--url=x")).toBe("jangada user limit --publishes-per-second 100 -- --url=x");
});
