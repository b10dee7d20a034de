/** Runs the Dockerfile's build steps and health check without Docker. test/external/deploy runs the real image. */
import { cpSync, readFileSync, renameSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import { emptyFolder, expectWorking, serve, sh } from "./support.ts";

const dockerfile = readText("Dockerfile").replaceAll("\\\n", "");
const argumentsOf = (pattern: RegExp): string[] =>
  [...dockerfile.matchAll(pattern)].map(([, text = ""]) => text);

it("a node, a node with workers and an edge all run from the image's files, and pass the health check", async () => {
  const [stage, app] = [emptyFolder(), join(emptyFolder(), "app")];
  for (const file of argumentsOf(/^COPY (?!--from)(.+) \S+$/gm).flatMap((files) => files.split(" "))) {
    cpSync(join(repositoryRoot(), file), join(stage, file), { recursive: true });
  }
  // This link replaces `npm ci`.
  symlinkSync(join(repositoryRoot(), "node_modules"), join(stage, "node_modules"));
  await sh(stage, argumentsOf(/^RUN (node .+)$/gm).join(" && "));
  renameSync(join(stage, ...argumentsOf(/^COPY --from=build \/app\/(\S+)/gm)), app);
  expect(readFileSync(join(app, "dist/sbom.cdx.json"), "utf8")).toContain(
    `pkg:generic/node@${process.versions.node}`,
  );

  const url = await serve(app, "bin/jangada serve");
  await expectWorking(url);
  const words: string[] = JSON.parse(argumentsOf(/^HEALTHCHECK .* CMD (.+)$/gm).join(""));
  const check = words.map((word) => `'${word}'`).join(" ");
  await sh(app, `JANGADA_HTTP_PORT=${new URL(url).port} ${check}`);
  await expect(sh(app, `JANGADA_HTTP_PORT=${await freePort()} ${check}`)).rejects.toMatchObject({ code: 1 });

  const entryPoint: string[] = JSON.parse(argumentsOf(/^ENTRYPOINT (.+)$/gm).join(""));
  const command = `${entryPoint.join(" ").replace("/app/", "./")} serve`;
  for (const flags of ["--workers 2", `--edge-of ${url}`]) {
    const other = await serve(app, `${command} ${flags}`);
    await expectWorking(other);
    await sh(app, `JANGADA_HTTP_PORT=${new URL(other).port} ${check}`);
  }
});
