/** Tests how the installed program reports an LMDB binary that is missing, damaged, or built for a newer system. */
import { spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { beforeEach, describe, expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { GLIBC_MIN } from "../../../src/store/state/lmdb-binary.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { readText } from "../../tidy/source.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { PROGRAM } from "./support.ts";

const PACKAGE = `@lmdb/lmdb-${process.platform}-${process.arch}`;
const BINARIES = join(repositoryRoot(), "node_modules", PACKAGE);
const hasGlibc =
  process.platform === "linux" && !readdirSync("/lib").some((name) => name.startsWith("ld-musl"));

const binariesIn = (directory: string): string[] =>
  readdirSync(directory)
    .filter((name) => name.endsWith(".node"))
    .map((name) => join(directory, name));

/** Installs a copy of the program with each LMDB binary changed by `edit`. `null` removes the package. */
function installed(edit: ((binary: string) => string) | null): string {
  const folder = emptyFolder();
  const [build = ""] = /program\/\w+/.exec(readFileSync(PROGRAM, "utf8")) ?? [];
  cpSync(join(dirname(PROGRAM), build), folder, { recursive: true });
  const binaries = join(folder, "node_modules", PACKAGE);
  cpSync(BINARIES, binaries, { recursive: true });
  if (edit === null) rmSync(binaries, { recursive: true });
  else
    for (const file of binariesIn(binaries))
      writeFileSync(file, edit(readFileSync(file, "latin1")), "latin1");
  return folder;
}

function run(
  folder: string,
  ...args: readonly string[]
): { status: number | null; stdout: string; stderr: string } {
  const env = { JANGADA_MQTT_PORT: "0", JANGADA_HTTP_PORT: "0" };
  const options = { cwd: folder, env, encoding: "utf8", timeout: PATIENCE_MS } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, ["dist/jangada.js", ...args], options);
  return { status, stdout, stderr };
}

/** Makes a binary require a nonexistent library version, so the loader rejects it as an old system rejects the real one. */
const askingFor = (library: string) => (binary: string) =>
  binary.replace(new RegExp(`${library}_\\d`, "g"), `${library}_9`);

const TOO_OLD = /needs glibc 2\.34 and the libstdc\+\+ of GCC 11.*Debian 12.*container/;

describe("an LMDB binary", () => {
  beforeEach((context) => {
    if (!hasGlibc) context.skip("this system has no glibc");
  });

  it.each([
    ["needs a newer glibc", askingFor("GLIBC"), TOO_OLD],
    ["needs a newer libstdc++", askingFor("GLIBCXX"), TOO_OLD],
    ["is missing", null, new RegExp(`${PACKAGE} is missing.*without --omit=optional`)],
    ["is damaged", () => "no binary", /is damaged or does not fit this system\. Install Jangada again/],
  ])("that %s stops the node with one log line that gives the remedy", (_how, edit, remedy) => {
    const { status, stdout, stderr } = run(installed(edit), "serve");
    expect({ status, stderr }).toEqual({ status: 1, stderr: "" });
    const msg = expect.stringMatching(remedy);
    expect(JSON.parse(stdout)).toMatchObject({ level: 60, code: "lmdb_unavailable", msg });
  });

  it("that cannot be loaded is reported by doctor, restore and recover", () => {
    const folder = installed(askingFor("GLIBC"));
    const doctor = run(folder, "doctor");
    expect(doctor).toMatchObject({ status: 1, stderr: "" });
    expect(doctor.stdout).toMatch(new RegExp(`^bad LMDB.*${TOO_OLD.source}`, "m"));
    const stderr = expect.stringMatching(new RegExp(`^jangada: lmdb_unavailable: .*${TOO_OLD.source}.*\n$`));
    expect(run(folder, "restore", "backup")).toMatchObject({ status: 1, stderr });
    expect(run(folder, "recover", "--dry-run")).toMatchObject({ status: 1, stderr });
  });

  it("as shipped requires the library versions that the error and the docs state", () => {
    const text = binariesIn(BINARIES)
      .map((file) => readFileSync(file, "latin1"))
      .join();
    const newest = (pattern: RegExp): number =>
      Math.max(...[...text.matchAll(pattern)].map(([, last]) => Number(last)));
    expect(`2.${newest(/GLIBC_2\.(\d+)/g)}`).toBe(GLIBC_MIN);
    // GLIBCXX_3.4.29 came with GCC 11.
    expect(newest(/GLIBCXX_3\.4\.(\d+)/g)).toBe(29);
    expect(readText("docs/start/install.md")).toContain(`glibc ${GLIBC_MIN} and the libstdc++ of GCC 11`);
  });
});
