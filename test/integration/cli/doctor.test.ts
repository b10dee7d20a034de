/** Tests what `jangada doctor` reports for a healthy machine, and for unusable ports, disks and settings. */
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { zoneDataFinding } from "../../../src/cli/doctor/examinations.ts";
import { run } from "./support.ts";

function directory(): string {
  const made = mkdtempSync(join(tmpdir(), "jangada-doctor-"));
  onTestFinished(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

const flags = async (dataDir = join(directory(), "not", "there", "yet")): Promise<string[]> => [
  ...["--mqtt-port", String(await freePort()), "--http-port", String(await freePort())],
  ...["--data-dir", dataDir],
];

it("doctor on a healthy machine prints one line for each requirement of a node", async () => {
  const { code, stdout, stderr } = await run(["doctor", ...(await flags())]);
  const lines = stdout.toString().trim().split("\n");
  for (const what of [
    "Node 2",
    "time zone data",
    "of memory",
    "the clock says",
    "for MQTT is free",
    "for HTTP is free",
    "free at",
    "on disk after",
  ]) {
    expect(
      lines.filter((line) => line.includes(what)),
      what,
    ).toHaveLength(1);
  }
  // The disk check may fail on a slow machine, but no other check may.
  const inTheWay = lines.filter((line) => line.startsWith("bad") && !line.includes("on disk after"));
  expect({ inTheWay, stderr }).toEqual({ inTheWay: [], stderr: "" });
  expect(code).toBe(lines.some((line) => line.startsWith("bad")) ? 1 : 0);
});

it.each([
  ["2029a", "good"],
  ["2028c", "warning"],
  [undefined, "warning"],
])("in 2030, doctor rates the time zone database version %s as %s", (version, verdict) => {
  expect(zoneDataFinding(version, Date.parse("2030-06-01")).verdict).toBe(verdict);
});

it("doctor reports a port that is in use and exits with 1", async () => {
  const other = createServer();
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => void other.close());
  const address = other.address();
  const port = typeof address === "object" ? String(address?.port) : "";
  const { code, stdout } = await run(["doctor", ...(await flags()), "--mqtt-port", port]);
  expect(stdout.toString()).toContain(
    `bad port ${port} for MQTT on 127.0.0.1: taken, maybe by a node that runs`,
  );
  expect(code).toBe(1);
});

it("doctor reports a data directory that is a regular file and exits with 1", async () => {
  const file = join(directory(), "file");
  writeFileSync(file, "");
  const { code, stdout, stderr } = await run(["doctor", ...(await flags(file))]);
  expect(stdout.toString()).toContain(`bad ${file} cannot be written: ENOTDIR`);
  expect({ code, stderr }).toEqual({ code: 1, stderr: "" });
});

it("doctor reports a clock that is earlier than the modification time of node.json", async () => {
  const dataDir = directory();
  const identity = join(dataDir, "node.json");
  writeFileSync(identity, "{}");
  const inAnHour = Date.now() / 1_000 + 3_600;
  utimesSync(identity, inAnHour, inAnHour);
  const { stdout } = await run(["doctor", ...(await flags()), "--data-dir", dataDir]);
  expect(stdout.toString()).toMatch(/^bad the clock says .*, but .* was written later: correct the clock$/m);
});

it("doctor rejects a misspelled serve flag with a suggestion and exits with 2", async () => {
  const { code, stderr } = await run(["doctor", "--mqtt-prot", "1"]);
  expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining("did you mean --mqtt-port?") });
});
