/** Installs the server and the client in empty folders as docs/start/install.md describes, and checks that they work. */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, it } from "vitest";
import { sample } from "../../support/effort.ts";
import { readText } from "../../tidy/source.ts";
import { expectEmbeddable, NODES } from "./embedded.ts";
import { emptyFolder, expectWorking, freshCheckout, projectWith, serve, sh, tool } from "./support.ts";

const APP = `
import { Jangada } from "@jangada/client";
const jangada = new Jangada("URL");
const topic = crypto.randomUUID();
await jangada.publish(topic, "hello");
for await (const message of jangada.subscribe(topic, { from: "earliest" })) {
  const text: string = message.text();
  console.log(text);
  break;
}
`;

const COMMAND = "node_modules/.bin/jangada";
/** The path of a Node that is older than package.json allows. `.ci/release install` installs one. */
const REFUSED_NODE = process.env["REFUSED_NODE"];

let checkout: string;
let server: string;
let client: string;
beforeAll(async () => {
  checkout = await freshCheckout();
  server = join(checkout, await sh(checkout, "npm pack --silent"));
  client = join(checkout, await sh(checkout, "npm pack --silent ./clients/js"));
});

describe("the server", () => {
  it.each(["its package", "a git address"])(
    "installed from %s, runs standalone and embedded, and includes the licences of the bundled code",
    async (source) => {
      const project = await projectWith(source === "its package" ? server : `git+file://${checkout}`);
      await expectWorking(await serve(project, "npx --no -- jangada"));
      for (const node of NODES) await expectWorking(await serve(project, `'${node}' ${COMMAND}`));
      await expectEmbeddable(project);
      const licences = readFileSync(
        join(project, "node_modules/jangada/dist/THIRD-PARTY-LICENSES.txt"),
        "utf8",
      );
      for (const name of ["fastify", "lmdb", "preact"])
        expect(licences).toContain(readText(`node_modules/${name}/LICENSE`).trim());
    },
  );

  it("on an older Node, says in one sentence which version it needs", async ({ skip }) => {
    if (REFUSED_NODE === undefined) skip("REFUSED_NODE names no older Node");
    const [project, node] = [await projectWith(server), `'${REFUSED_NODE}'`];
    const minimum = JSON.parse(readText("package.json")).engines.node.replace(">=", "");
    const version = await sh(project, `${node} -p process.versions.node`);
    const sentence = `Jangada needs Node ${minimum} or newer, but this is Node ${version}.`;
    await expect(sh(project, `${node} ${COMMAND} serve`)).rejects.toMatchObject({
      code: 1,
      stdout: "",
      stderr: `${sentence}\n`,
    });

    const start = "startBroker().catch(({ code, message }) => console.log(code, message));";
    for (const [file, load] of [
      ["imported.mjs", 'import { startBroker } from "jangada/server";'],
      ["required.cjs", 'const { startBroker } = require("jangada/server");'],
    ] as const) {
      writeFileSync(join(project, file), load + start);
      expect(await sh(project, `${node} ${file} 2>&1`), file).toBe(`node_too_old ${sentence}`);
    }
  });

  it("has the alert rules and the Grafana dashboard", async () => {
    for (const file of ["docker/alerts.yml", "docker/grafana/dashboards/jangada.json"])
      expect(await sh(checkout, `tar -xzOf '${server}' package/${file}`)).toBe(readText(file).trim());
  });

  it("exports the JavaScript client from the package jangada", async () => {
    const project = await projectWith(server);
    const url = await serve(project, "npx --no -- jangada");
    const line = /^import .*$/m.exec(readText("docs/start/install.md"))?.[0] ?? "";
    expect(line).toContain('from "jangada"');
    writeFileSync(join(project, "app.ts"), APP.replace(/^import .*$/m, line).replace("URL", url));
    await sh(project, `${tool("tsc")} --strict --target es2022 --module nodenext app.ts >&2`);
    expect(await sh(project, "node app.js")).toBe("hello");
  });

  it("has exports and types that pass publint and attw", async () => {
    await sh(checkout, `${tool("publint")} --strict '${server}' >&2`);
    // The package has only ES modules, which Node also loads by `require`.
    await sh(checkout, `${tool("attw")} --profile esm-only '${server}' >&2`);
  });

  it("runs from a global install with scripts switched off", async () => {
    const prefix = emptyFolder();
    await sh(prefix, `npm install -g --ignore-scripts --prefix . '${server}'`);
    await expectWorking(await serve(prefix, "bin/jangada serve"));
    // `require("lmdb")` must work in the installed program, because the file system check loads lmdb that way.
    expect(
      await sh(
        prefix,
        `cd lib/node_modules/jangada/dist/program/*/dist && node -p 'typeof require("lmdb").open'`,
      ),
    ).toBe("function");
  });

  it("fails a global install from a git URL with an error that names --install-links", async () => {
    const prefix = emptyFolder();
    const command = `npm install -g --allow-git=all --prefix '${prefix}' 'git+file://${checkout}'`;
    await expect(sh(prefix, command)).rejects.toThrow("--install-links");
  });

  it("runs with npx alone", async () => {
    await expectWorking(
      await serve(emptyFolder(), `npx --cache cache --yes --package '${server}' jangada serve`),
    );
  });

  it("declares the native binaries of the bundled lmdb, except that of 32-bit Arm", () => {
    const binariesOf = (folder: string): Record<string, string> =>
      JSON.parse(readText(`${folder}package.json`)).optionalDependencies;
    const { "@lmdb/lmdb-linux-arm": _withoutNode26, ...lmdb } = binariesOf("node_modules/lmdb/");
    expect(binariesOf("")).toEqual(lmdb);
  });
});

describe("the release script", () => {
  it("builds the npm packages and the chart, with their SBOMs and checksums", async () => {
    const out = emptyFolder();
    const { version } = JSON.parse(readText("package.json"));
    await sh(checkout, `npm run release -- --out '${out}' --only npm,chart`);
    expect(await sh(out, "sha256sum --check SHA256SUMS")).toBe(
      [
        `${version}.cdx.json`,
        `${version}.tgz`,
        `chart-${version}.tgz`,
        `client-${version}.cdx.json`,
        `client-${version}.tgz`,
      ]
        .map((name) => `jangada-${name}: OK`)
        .join("\n"),
    );
    expect(await sh(out, "tar -xzOf jangada-chart-*.tgz jangada/Chart.yaml")).toContain("name: jangada");
  });

  it.each([
    ["", "--out is missing"],
    ["--uot there", "--out DIR"],
    ["--out there --only rpm", 'no part "rpm"'],
    ["--out there --only npm --publish", "--publish builds nothing"],
  ])("fails with an explanation when given the invalid options '%s'", async (options, complaint) => {
    await expect(sh(checkout, `node build/release.ts ${options}`)).rejects.toThrow(complaint);
  });
});

it("the client's package has the files of dist/client", async () => {
  const packed = await sh(checkout, `tar -tzf '${client}' package/dist`);
  const entries = readdirSync(join(checkout, "dist", "client"), { recursive: true, encoding: "utf8" });
  const built = [...entries.filter((name) => /\.(js|ts|txt)$/.test(name)), "LICENSE", "sbom.cdx.json"];
  expect(packed.split("\n").sort()).toEqual(built.map((name) => `package/dist/${name}`).sort());
});

// Only the thorough run installs from a git URL, because that fetches all development tools, and the server's test covers it.
it.each(sample(["its package"], ["its package", "a git address"]))(
  "the client from %s has types, and runs in Node, esbuild and Vite",
  async (source) => {
    const project = await projectWith(
      source === "its package" ? client : `@jangada/client@git+file://${checkout}`,
    );
    const url = await serve(checkout, "node dist/jangada.js serve");
    writeFileSync(join(project, "app.ts"), APP.replace("URL", url));
    writeFileSync(join(project, "wrong.ts"), APP.replace("text: string", "text: number"));
    writeFileSync(join(project, "index.html"), '<script type="module" src="./app.ts"></script>');
    // Turn off Vite's modulePreload polyfill, because it needs a DOM and this bundle runs in Node.
    writeFileSync(join(project, "vite.config.js"), "export default { build: { modulePreload: false } };");
    const tsc = `${tool("tsc")} --strict --target es2022`;
    await sh(project, `${tsc} --module nodenext --outDir tsc app.ts >&2`);
    await expect(sh(project, `${tsc} --module preserve --noEmit wrong.ts >&2`)).rejects.toThrow(
      "'string' is not assignable to type 'number'",
    );
    await sh(
      project,
      `${tool("esbuild")} app.ts --bundle --format=esm --outdir=esbuild && ${tool("vite")} build`,
    );
    for (const app of ["tsc/app.js", "esbuild/app.js", "dist/assets/index-*.js"])
      expect(await sh(project, `node ${app}`)).toBe("hello");
  },
);
