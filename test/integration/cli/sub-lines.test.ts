/** Tests how `jangada sub` prints untrusted payloads. */
import { expect, it } from "vitest";
import { linesAs } from "../../../src/cli/sub/sub-lines.ts";

const RECORD = { topic: "a b", payload: "\u001b[2Jolá\t\r\nx\u0007" };
const lineOf = (format: string, isForTerminal: boolean): string =>
  linesAs(format, isForTerminal)(RECORD).toString();

it.each([
  ["a pipe gets the payload byte for byte", "payload", false, "\u001b[2Jolá\t\r\nx\u0007\n"],
  ["on a terminal, control characters are replaced", "payload", true, "\ufffd[2Jolá\t\ufffd\nx\ufffd\n"],
  ["a custom format is kept, and each value is flattened to one line", "%t\t%p", false, "a b\t [2Jolá x \n"],
])("%s", (_what, format, isForTerminal, line) => {
  expect(lineOf(format, isForTerminal)).toBe(line);
});
