/** Tests the installed program with an Argon2 binary that is missing, damaged, or removed while the node runs. */
import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { startServer } from "../../../load/lib/server.ts";
import { loadArgon2 } from "../../../src/base/runtime/argon2-binary.ts";
import { addChosenPassword, expectChosenPassword } from "../../support/chosen-password.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { PROGRAM } from "./support.ts";

const BINARY = relative(repositoryRoot(), loadArgon2());

/** Installs a copy of the program with its binaries, and returns its folder. */
function installed(): string {
  const folder = emptyFolder();
  const [build = ""] = /program\/\w+/.exec(readFileSync(PROGRAM, "utf8")) ?? [];
  cpSync(join(dirname(PROGRAM), build), folder, { recursive: true });
  for (const path of ["node_modules/@lmdb", dirname(BINARY)])
    cpSync(join(repositoryRoot(), path), join(folder, path), { recursive: true });
  return folder;
}

it.each([
  ["missing", (file: string) => rmSync(dirname(file), { recursive: true }), /@node-rs\/argon2-.* is missing/],
  ["damaged", (file: string) => writeFileSync(file, "no binary"), /is damaged or does not fit this system/],
])("a %s Argon2 binary stops the node, and doctor reports it", (_how, change, cause) => {
  const cwd = installed();
  change(join(cwd, BINARY));
  const env = { JANGADA_MQTT_PORT: "0", JANGADA_HTTP_PORT: "0" };
  const options = { cwd, env, encoding: "utf8", timeout: PATIENCE_MS } as const;
  const run = (...args: string[]) => spawnSync(process.execPath, ["dist/jangada.js", ...args], options);
  const { status, stdout, stderr } = run("serve");
  expect({ status, stderr }).toEqual({ status: 1, stderr: "" });
  expect(JSON.parse(stdout.trim().split("\n").at(-1)!)).toMatchObject({
    level: 60,
    code: "argon2_unavailable",
    msg: expect.stringMatching(`${cause.source}.*Install Jangada again`),
  });
  expect(run("doctor").stdout).toMatch(/^bad Argon2/m);
});

it("a node hashes passwords after an upgrade has removed its files", async () => {
  const folder = installed();
  const { child, http } = await startServer({
    dataDir: emptyFolder(),
    program: join(folder, "dist/jangada.js"),
  });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  rmSync(folder, { recursive: true });
  await addChosenPassword(http);
  await expectChosenPassword(http);
});
