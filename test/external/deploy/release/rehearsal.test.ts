/**
 * Rehearses docs/contributing/releasing.md: publishes a copy of the checkout to registries on loopback, and uses the
 * release from there as a user would. The tests run in order. They need root, and what `.ci/release publishing` installs.
 */
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { Child } from "../../../../load/lib/children.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { commandsIn } from "../../../integration/docs/doc-commands.ts";
import { readText } from "../../../tidy/source.ts";
import { expectEmbeddable } from "../../install/embedded.ts";
import {
  emptyFolder,
  expectWorking,
  freshCheckout,
  projectWith,
  serve,
  sh,
  tool,
} from "../../install/support.ts";
import { onHost } from "../systemd-machine.ts";
import { ARCHITECTURES, pushBaseImage, unpackImage } from "./images.ts";
import { PASSWORD, startNpmRegistry, startOciRegistry, USER, writeGitHubStandIn } from "./registries.ts";

const REPOSITORY = "Owner/jangada";
/** A version that no release will have, so that the rehearsal also shows that every file follows `set-version`. */
const VERSION = "99.0.0";
const GIT =
  "git -c user.name=test -c user.email=test@example.org -c commit.gpgSign=false -c tag.gpgSign=false";
const PUBLISH = `GITHUB_REPOSITORY=${REPOSITORY} npm run --silent release -- --out release --publish 2>&1`;
const READY_MS_MAX = 300_000;

const [settings, github] = [emptyFolder(), emptyFolder()];
const npmrc = join(settings, "npmrc");
const servers: Child[] = [];
let checkout: string;
let image: string;
let chart: string;
let npmToken: string;
let baseNodes: Map<string, string>;

const read = (...path: string[]): string => readFileSync(join(...path), "utf8");
const purlsIn = (sbom: string): string[] =>
  JSON.parse(sbom).components.map(({ purl }: { purl: string }) => purl);
/** Runs a command that has to fail, and resolves with what it printed. */
const refusalOf = (command: string): Promise<string> => sh(checkout, `! { ${command}; }`);
const publishedImage = (): Promise<string> =>
  sh(".", `skopeo inspect --format '{{.Digest}}' docker://${image}:${VERSION}`);

beforeAll(async () => {
  const [npm, oci] = await Promise.all([startNpmRegistry(emptyFolder()), startOciRegistry(emptyFolder())]);
  servers.push(npm.child, oci.child);
  [image, chart, npmToken] = [
    `${oci.host}/owner/jangada`,
    `oci://${oci.host}/owner/charts/jangada`,
    npm.token,
  ];
  // Every tool keeps its credentials, images and caches in the test's folders.
  const ownNpmrc = process.env["npm_config_userconfig"] ?? join(homedir(), ".npmrc");
  writeFileSync(npmrc, `${existsSync(ownNpmrc) ? read(ownNpmrc) : ""}\n${npm.settings}`);
  const storage = `[storage]\ndriver = "vfs"\ngraphroot = "${settings}/images"\nrunroot = "${settings}/run"\n`;
  writeFileSync(join(settings, "storage.conf"), storage);
  writeGitHubStandIn(github);
  const env = {
    npm_config_userconfig: npmrc,
    CONTAINERS_STORAGE_CONF: join(settings, "storage.conf"),
    REGISTRY_AUTH_FILE: join(settings, "auth.json"),
    HELM_REGISTRY_CONFIG: join(settings, "helm.json"),
    HELM_CACHE_HOME: join(settings, "helm"),
    SSL_CERT_DIR: join(oci.certificate, ".."),
    BASE_IMAGE: `${oci.host}/base/node:26`,
    PATH: `${github}:${process.env["PATH"]}`,
    // On GitHub, the script would ask for provenance and write the job's outputs.
    GITHUB_ACTIONS: "",
    GITHUB_OUTPUT: join(settings, "outputs"),
  };
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  for (const login of ["skopeo login", "helm registry login"])
    await sh(settings, `echo ${PASSWORD} | ${login} --username ${USER} --password-stdin ${oci.host}`);
  baseNodes = await pushBaseImage(env.BASE_IMAGE);

  checkout = await freshCheckout();
  const changes = "## Unreleased\n\nSee [the\nmanual](docs/README.md).\n";
  writeFileSync(join(checkout, "CHANGELOG.md"), `# Changelog\n\n${changes}`);
  await sh(
    checkout,
    `npm run set-names -- --repository ${REPOSITORY} --server @rehearsal/jangada --client @rehearsal/client \
       --image ${image} --charts ${oci.host}/owner/charts --site https://owner.example/jangada/ &&
     npm run set-version ${VERSION} && git add packaging && ${GIT} commit -qam release &&
     npm run release -- --out release --only npm,deb,chart,site,image`,
  );
});
afterAll(async () => {
  vi.unstubAllEnvs();
  for (const server of servers) await server.stop("SIGKILL");
});

describe("publishing", () => {
  it("is refused without the tag, in a fork, and while a file is missing", async () => {
    expect(await refusalOf(PUBLISH)).toContain(`does not have the tag v${VERSION}`);
    await sh(checkout, `${GIT} tag v${VERSION}`);
    // A mistyped higher tag must not keep the release from becoming `latest`.
    await sh(checkout, `${GIT} tag v990.0.0`);
    expect(await refusalOf(PUBLISH.replace("Owner/", "fork/"))).toContain(`only ${REPOSITORY} publishes`);
    expect(await refusalOf(PUBLISH)).toContain(
      `first: jangada_${VERSION}_arm64.cdx.json, jangada_${VERSION}_arm64.deb`,
    );
    await expect(publishedImage()).rejects.toThrow(/unknown/);
    expect(readdirSync(github)).toEqual(["gh"]);
    // Only an arm64 machine can build these two files.
    for (const type of ["deb", "cdx.json"])
      cpSync(
        join(checkout, `release/jangada_${VERSION}_amd64.${type}`),
        join(checkout, `release/jangada_${VERSION}_arm64.${type}`),
      );
  });

  it("can be repeated after npm and then GitHub have failed, and replaces nothing", async () => {
    expect(await refusalOf(PUBLISH)).toContain("ENEEDAUTH");
    await expect(publishedImage()).rejects.toThrow(/unknown/);
    writeFileSync(npmrc, read(npmrc) + npmToken);
    writeFileSync(join(github, "outage"), "");
    expect(await refusalOf(PUBLISH)).toContain("HTTP 502");
    const digest = await publishedImage();
    expect(read(github, "state")).toContain('"isDraft":true');
    rmSync(join(github, "outage"));
    expect((await sh(checkout, PUBLISH)).match(/^publishing.*/gm)).toEqual([
      `publishing the release v${VERSION} of ${REPOSITORY}`,
    ]);
    expect((await sh(checkout, PUBLISH)).match(/^already published/gm)).toHaveLength(6);
    expect(await publishedImage()).toBe(digest);
    expect(read(github, "calls").match(/create|edit/g)).toEqual(["create", "edit"]);
    expect(read(settings, "outputs")).toBe("newest=true\nnewest=true\n");
  });

  it("accepts a new build of the same commit, but not other content", async () => {
    await sh(checkout, "npm run release -- --out release --only npm,chart");
    expect(await sh(checkout, PUBLISH)).not.toContain("publishing");
    await sh(checkout, `echo more >> release/jangada-chart-${VERSION}.tgz`);
    expect(await refusalOf(PUBLISH)).toContain("is already published with other content");
  });

  it("gives the GitHub release its files, their checksums, and the changelog's text", async () => {
    const checked = (await sh(join(github, "assets"), "sha256sum --check SHA256SUMS")).split("\n");
    expect(checked).toHaveLength(12);
    expect(readdirSync(join(github, "assets"))).toHaveLength(13);
    expect(read(github, "notes")).toBe(
      `See [the manual](https://github.com/${REPOSITORY}/blob/v${VERSION}/docs/README.md).`,
    );
    const assets = join(github, "assets");
    expect(await sh(assets, "tar -xzOf jangada-site-*.tar.gz --wildcards '*0/index.html'")).toContain(
      '"/jangada/assets/',
    );
    const sbom = await sh(
      assets,
      "dpkg --fsys-tarfile *_amd64.deb | tar -xO ./usr/lib/jangada/dist/sbom.cdx.json",
    );
    expect(purlsIn(sbom)).toContain(`pkg:generic/node@${process.versions.node}`);
  });
});

describe("from the registries", () => {
  const commandOf = (page: string, start: string): string =>
    commandsIn(read(checkout, page)).find(({ text }) => text.startsWith(start))?.text ?? "false";

  it("the README's npx command starts a node in an empty folder", async () => {
    const folder = emptyFolder();
    await expectWorking(
      await serve(folder, `env npm_config_cache='${folder}/cache' ${commandOf("README.md", "npx --yes")}`),
    );
  });

  it("the installed server can be embedded under the manual's name, and has an SBOM", async () => {
    const project = await projectWith(commandOf("README.md", "npm install").replace("npm install ", ""));
    await expectEmbeddable(project);
    const installed = join(project, "node_modules/jangada");
    expect(JSON.parse(read(installed, "package.json")).repository.url).toBe(
      `git+https://github.com/${REPOSITORY}.git`,
    );
    const { version } = JSON.parse(readText("node_modules/fastify/package.json"));
    expect(purlsIn(read(installed, "dist/sbom.cdx.json"))).toContain(`pkg:npm/fastify@${version}`);
  });

  it("an app imports the server under its published name, and the client with its types", async () => {
    const project = await projectWith("@rehearsal/jangada");
    await sh(project, commandOf("clients/js/README.md", "npm install"));
    const app = `
      import { Jangada } from "@jangada/client";
      import { startBroker } from "@rehearsal/jangada/server";
      const broker = await startBroker({ httpPort: 0 });
      await broker.client.publish("a", "hello");
      for await (const message of new Jangada(broker.url).subscribe("a", { from: "earliest" })) {
        const text: string = message.text();
        console.log(text);
        break;
      }
      await broker.close();`;
    writeFileSync(join(project, "app.ts"), app);
    writeFileSync(join(project, "wrong.ts"), app.replace("text: string", "text: number"));
    const types = `--typeRoots '${checkout}/node_modules/@types' --types node`;
    const tsc = `${tool("tsc")} --strict --target es2022 --module nodenext ${types}`;
    await sh(project, `${tsc} app.ts >&2`);
    await expect(sh(project, `${tsc} wrong.ts >&2`)).rejects.toThrow(
      "'string' is not assignable to type 'number'",
    );
    expect(await sh(project, "node app.js")).toBe("hello");
  });

  it("Helm pulls the chart, which runs the published image", async () => {
    const folder = emptyFolder();
    expect(read(checkout, "docs/operations/kubernetes.md")).toContain(`${chart} --version ${VERSION}`);
    await sh(folder, `helm pull ${chart} --version ${VERSION}`);
    expect(await sh(folder, `helm template jangada-${VERSION}.tgz`)).toContain(
      `image: "${image}:${VERSION}"`,
    );
  });

  it.each(ARCHITECTURES)("the image for %s runs its entry point, closed by default", async (architecture) => {
    const { root, config, inside } = await unpackImage(`${image}:latest`, architecture);
    expect(statSync(join(root, "data"))).toMatchObject({ uid: 1000, gid: 1000, mode: 0o40700 });
    expect(statSync(root).uid).toBe(0);
    expect(config.Labels["org.opencontainers.image.source"]).toBe(`https://github.com/${REPOSITORY}`);
    const purls = purlsIn(read(root, "app/dist/sbom.cdx.json"));
    expect(purls).toContain(`pkg:generic/node@${baseNodes.get(architecture)}`);
    const cpu = architecture.replace("amd", "x");
    expect(purls.filter((purl) => purl.includes("-linux-"))).toEqual([
      expect.stringContaining(`lmdb-linux-${cpu}@`),
    ]);

    const port = await freePort();
    const url = `http://127.0.0.1:${port}`;
    const env = ["JANGADA_MQTT_PORT=0", `JANGADA_HTTP_PORT=${port}`];
    const start = async (...flags: string[]): Promise<Child> => {
      const node = await Child.start(
        "unshare",
        inside([...config.Entrypoint, ...config.Cmd, ...flags], ...env),
      );
      onTestFinished(async () => void (await node.stop("SIGKILL")));
      await node.waitForLine(
        (line) => line.includes('"msg":"ready"') || undefined,
        READY_MS_MAX,
        "its ready line",
      );
      return node;
    };
    const open = await start("--allow-anonymous");
    await expectWorking(url);
    await onHost("unshare", ...inside(config.Healthcheck.Test.slice(1), ...env));
    await open.stop("SIGKILL");
    const closed = await start();
    expect((await fetch(`${url}/topics/a/messages`)).status).toBe(401);
    await closed.stop("SIGTERM");
    await start("--allow-anonymous");
    expect(await (await fetch(`${url}/topics/a/messages`)).text()).toContain("hello");
  });
});
