/** Tests the build in one checkout. Each test continues from the previous one, because a build takes seconds. */
import {
  appendFileSync,
  copyFileSync,
  readdirSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, it } from "vitest";
import { expectWorking, freshCheckout, serve, sh, textAt } from "./support.ts";

const ROUNDS = Number(process.env["START_ROUNDS"] ?? 1);
const LONG_AGO = new Date(2020, 0);
const NEW_RULE = ".added-later { color: red }";

let checkout: string;
beforeAll(async () => {
  checkout = await freshCheckout();
});

const at = (path: string): string => join(checkout, path);
const build = (): Promise<string> => sh(checkout, "npm run build");
const builtAtMs = (): number => statSync(at("dist/jangada.js")).mtimeMs;
const programs = (): string[] => readdirSync(at("dist/program")).filter((name) => !name.startsWith("."));
const stylesOf = (url: string): Promise<string> => textAt(`${url}/assets/dashboard.css`);

it.each(Array.from({ length: ROUNDS }, (_, index) => index + 1))(
  "three concurrent npm start commands in an unbuilt checkout each start a working node, round %i",
  async () => {
    rmSync(at("dist"), { recursive: true, force: true });
    const urls = await Promise.all([1, 2, 3].map(() => serve(checkout, "npm start --")));
    expect(new Set(urls).size).toBe(3);
    for (const url of urls) await expectWorking(url);
  },
);

it("nothing is built when no source changed", async () => {
  const before = builtAtMs();
  await sh(checkout, "touch src/node/node.ts && echo more >> README.md");
  await build();
  expect(builtAtMs()).toBe(before);
});

it("a failed build names the error and leaves the program as it was", async () => {
  const before = builtAtMs();
  appendFileSync(at("src/node/node.ts"), "export const = ;");
  await expect(build()).rejects.toThrow("src/node/node.ts");
  await sh(checkout, "git checkout src/node/node.ts");
  await build();
  expect(builtAtMs()).toBe(before);
  expect(readdirSync(checkout).filter((name) => name.startsWith(".build-"))).toEqual([]);
});

it("after a rebuild, a running or starting node still uses the code and pages of its own build", async () => {
  const running = await serve(checkout, "npm start --");
  utimesSync(at(`dist/program/${programs()[0]}`), LONG_AGO, LONG_AGO);
  // Keep a copy of the old entry file, to imitate a node that had loaded only that file when the rebuild began.
  copyFileSync(at("dist/jangada.js"), at("dist/.starting.js"));
  appendFileSync(at("clients/dashboard/dashboard.css"), NEW_RULE);
  appendFileSync(at("src/cli/serve/run-node.ts"), 'process.title = "rebuilt";');
  expect(await stylesOf(await serve(checkout, "npm start --"))).toContain(NEW_RULE);
  for (const url of [running, await serve(checkout, "node dist/.starting.js serve")]) {
    await expectWorking(url);
    expect(await stylesOf(url)).not.toContain(NEW_RULE);
  }
});

it("with two builds in dist/, npm pack includes only one", async () => {
  expect(programs()).toHaveLength(2);
  const listed = await sh(checkout, 'tar -tzf "$(npm pack --silent)"');
  expect(listed.match(/program\/\w+\/dist\/jangada\.js/g)).toHaveLength(1);
});

it("a build recovers from a stale lock and a missing file, and a running node survives the removal of its old build", async () => {
  const running = await serve(checkout, "node dist/.starting.js serve");
  writeFileSync(at("dist/.lock"), "");
  for (const path of [".lock", ...programs().map((name) => `program/${name}`)])
    utimesSync(at(`dist/${path}`), LONG_AGO, LONG_AGO);
  await sh(checkout, "mv dist/embed/server.js dist/embed/stale.js");
  await build();
  expect(readdirSync(at("dist/embed")).filter((name) => /^(server|stale)\.js$/.test(name))).toEqual([
    "server.js",
  ]);
  expect(programs()).toHaveLength(1);
  await expectWorking(running);
});
