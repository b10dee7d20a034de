/** Tests the SBOM of the built program, and its audit against mocks of npm's advisories and of Node's list of releases. */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { expect, it, onTestFinished } from "vitest";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";
import { readText } from "../../tidy/source.ts";
import { emptyFolder, script } from "./support.ts";

const NODE_RELEASES = [
  { version: "v26.1.0", security: true },
  { version: "v24.11.0", security: false },
  { version: "v24.10.0", security: true },
  { version: "v24.9.0" },
];
const sbom = () => JSON.parse(readFileSync(builtFile("sbom.cdx.json"), "utf8"));
const purls = (): string[] => sbom().components.map(({ purl }: { purl: string }) => decodeURIComponent(purl));
const installed = (name: string): string => JSON.parse(readText(`node_modules/${name}/package.json`)).version;

/** Audits the SBOM, with the given Node.js added. Only the package `vulnerable` has an advisory. */
async function audit(node: string, vulnerable = "") {
  let asked: Record<string, string[]> = {};
  const server = createServer(async (request, response) => {
    const send = (body: unknown) =>
      response.setHeader("content-type", "application/json").end(JSON.stringify(body));
    if (request.url === "/index.json") return send(NODE_RELEASES);
    if (!request.url?.endsWith("/advisories/bulk")) return response.writeHead(404).end("{}");
    asked = JSON.parse(gunzipSync(await buffer(request)).toString());
    const advisory = {
      id: 1,
      url: "",
      title: "A planted advisory",
      severity: "low",
      vulnerable_versions: "*",
    };
    return send(vulnerable in asked ? { [vulnerable]: [advisory] } : {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => new Promise((resolve) => server.close(() => resolve())));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const folder = emptyFolder();
  const runtime = { name: "node", version: node, purl: `pkg:generic/node@${node}` };
  writeFileSync(join(folder, "sbom.json"), JSON.stringify({ components: [...sbom().components, runtime] }));
  const env = {
    npm_config_registry: url,
    npm_config_noproxy: "127.0.0.1",
    npm_config_cache: folder,
    NODEJS_ORG_MIRROR: url,
  };
  return { ...(await script(repositoryRoot(), ["audit", join(folder, "sbom.json")], env)), asked };
}

it("the SBOM lists the libraries of the program, its threads and its pages, but no tool and nothing unused", () => {
  for (const name of ["fastify", "find-my-way", "@coaty/consensus.raft", "lmdb", "preact"])
    expect(purls()).toContain(`pkg:npm/${name}@${installed(name)}`);
  for (const name of ["npm/swagger-ui-dist", "generic/liblmdb", "generic/lz4"])
    expect(purls()).toContainEqual(expect.stringMatching(`^pkg:${name}@\\d+\\.\\d+\\.\\d+$`));
  expect(
    purls().filter((purl) => /\/(typescript|vitest|esbuild|aedes|rxjs|light-my-request)@/.test(purl)),
  ).toEqual([]);
});

it("the audit asks npm about every version of every package in the SBOM", async () => {
  const { code, asked } = await audit("24.10.0");
  expect(code).toBe(0);
  const askedPurls = Object.entries(asked).flatMap(([name, versions]) =>
    versions.map((one) => `pkg:npm/${name}@${one}`),
  );
  expect(askedPurls.sort()).toEqual(
    purls()
      .filter((purl) => purl.startsWith("pkg:npm/"))
      .sort(),
  );
});

it("the audit fails for an advisory on a bundled library", async () => {
  expect(await audit("24.10.0", "find-my-way")).toMatchObject({
    code: 1,
    text: expect.stringContaining("A planted advisory"),
  });
});

it("the audit fails if Node.js lacks a security release", async () => {
  expect(await audit("24.9.0")).toMatchObject({
    code: 1,
    text: expect.stringContaining("lacks the security fixes of 24.10.0\n"),
  });
});
