/** Helpers for the install tests: a shell, a fresh checkout, and a check that an installed node works. */
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, expect, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

const READY_MS_MAX = 200_000;
const NPM = {
  npm_config_prefer_offline: "true",
  npm_config_audit: "false",
  // Child processes would inherit the log level of `npm run --silent`, which hides errors.
  npm_config_loglevel: "warn",
  npm_config_update_notifier: "false",
};

const folders = temporaryDirectory("install");
afterAll(() => removeDirectory(folders));

export function emptyFolder(): string {
  return mkdtempSync(join(folders, "folder-"));
}

export function tool(name: string): string {
  return `'${join(repositoryRoot(), "node_modules", ".bin", name)}'`;
}

/** Resolves with the standard output, and rejects if the command fails. */
export async function sh(cwd: string, command: string): Promise<string> {
  const { stdout } = await promisify(execFile)("sh", ["-c", command], {
    cwd,
    env: { ...process.env, ...NPM },
  });
  return stdout.trim();
}

/** Copies the working tree, with uncommitted changes, to a new unbuilt repository that links to our node_modules. */
export async function freshCheckout(): Promise<string> {
  const [root, checkout] = [repositoryRoot(), emptyFolder()];
  const files = await sh(root, "git ls-files --cached --others --exclude-standard");
  for (const file of files.split("\n")) {
    if (existsSync(join(root, file))) cpSync(join(root, file), join(checkout, file));
  }
  await sh(
    checkout,
    "git init -q && git add . && git -c user.name=test -c user.email=test@example.org commit -qm test --no-gpg-sign",
  );
  symlinkSync(join(root, "node_modules"), join(checkout, "node_modules"));
  return checkout;
}

/** Runs a command that serves until the test ends, and resolves with the node's URL. */
export async function serve(cwd: string, command: string): Promise<string> {
  const flags = `--http-port 0 --mqtt-port 0 --data-dir '${emptyFolder()}'`;
  const node = await Child.start("sh", ["-c", `exec ${command} ${flags}`], { cwd, env: NPM, ownGroup: true });
  onTestFinished(async () => {
    if (!node.ended) process.kill(-node.pid, "SIGKILL");
    await node.exited;
  });
  const ready = await node.waitForLine(
    (line) => (line.includes('"msg":"ready"') ? line : undefined),
    READY_MS_MAX,
    "its ready line",
  );
  return `http://${JSON.parse(ready).http}`;
}

export async function textAt(url: string | URL, headers: Record<string, string> = {}): Promise<string> {
  const answer = await fetch(url, { headers });
  expect(answer.status, String(url)).toBe(200);
  return await answer.text();
}

/** Checks that the node stores a message, and serves each web page and its assets. */
export async function expectWorking(url: string, headers: Record<string, string> = {}): Promise<void> {
  expect((await fetch(`${url}/topics/a/messages`, { method: "POST", headers, body: "hello" })).status).toBe(
    201,
  );
  expect(await textAt(`${url}/topics/a/messages`, headers)).toContain("hello");
  for (const page of ["/", "/chat", "/docs"]) {
    const assets = (await textAt(url + page)).match(/assets\/[^"]+/g) ?? [];
    expect(assets).not.toEqual([]);
    for (const asset of assets) await textAt(`${url}/${asset}`);
  }
}

const PACKAGES_MAX = 40;
const BYTES_MAX = 50_000_000;

/** Installs in a new project, and checks the number of packages, their size, and that none has an install script. */
export async function projectWith(spec: string): Promise<string> {
  const project = emptyFolder();
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  await sh(project, `npm install --allow-git=all '${spec}'`);
  expect((await sh(project, "npm ls --all")).split("\n").length).toBeLessThanOrEqual(PACKAGES_MAX);
  expect(Number.parseInt(await sh(project, "du -sk node_modules"), 10) * 1024).toBeLessThan(BYTES_MAX);
  expect(readFileSync(join(project, "package-lock.json"), "utf8")).not.toContain("hasInstallScript");
  return project;
}
