/**
 * Builds the container image for all published architectures, with buildah. The npm package replaces the build stage of
 * the Dockerfile. The last stage only copies files, so no architecture needs an emulator.
 */

import { randomUUID } from "node:crypto";
import { cpSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { attempt, manifestOf, outputOf, ROOT } from "../files.ts";
import { writeImageFiles } from "../image-files.ts";
import { SBOM_FILE } from "../sbom.ts";
import type { Names } from "./names.ts";
import { repositoryUrl } from "./names.ts";
import { ARCHITECTURES, FILES, sbomFile, VERSION } from "./release-files.ts";

export const REVISION_LABEL = "org.opencontainers.image.revision";

export function checkImageTools(): void {
  for (const program of ["buildah", "skopeo"]) {
    if (!attempt(program, "--version").isDone)
      throw new Error(`the image needs ${program}: install it, or leave the image out of --only`);
  }
}

/**
 * Returns the `BASE_IMAGE` of the environment, or else of the Dockerfile. Unlike Docker, buildah assumes no registry.
 */
function baseImage(): string {
  const [, official] = /^ARG BASE_IMAGE=(.+)$/m.exec(readFileSync(join(ROOT, "Dockerfile"), "utf8")) ?? [];
  return process.env["BASE_IMAGE"] || `docker.io/library/${official}`;
}

/** Returns the base image by its digest, so that its tag cannot move during the build, and its version of Node.js. */
function inspectBase(architecture: string): { reference: string; nodeVersion: string } {
  const base = baseImage();
  const inspected = outputOf(
    "skopeo",
    "inspect",
    "--no-tags",
    `--override-arch=${architecture}`,
    `docker://${base}`,
  );
  const {
    Name,
    Digest,
    Architecture,
    Env,
  }: { Name: string; Digest: string; Architecture: string; Env: string[] | null } = JSON.parse(inspected);
  if (Architecture !== architecture)
    throw new Error(`the base image ${base} has no variant for ${architecture}`);
  const nodeVersion = Env?.find((line) => line.startsWith("NODE_VERSION="))?.split("=")[1];
  if (!nodeVersion) throw new Error(`the base image ${base} does not set NODE_VERSION, which the SBOM needs`);
  return { reference: `${Name}@${Digest}`, nodeVersion };
}

/** Installs the native binaries for `cpu` as the lock file pins them, and returns the node_modules that has them. */
function installBinaries(work: string, cpu: string): string {
  const project = mkdtempSync(join(work, "modules-"));
  for (const file of ["package.json", "package-lock.json", ".npmrc", "stubs"])
    cpSync(join(ROOT, file), join(project, file), { recursive: true });
  const platform = ["--os=linux", `--cpu=${cpu}`, "--libc=glibc"];
  outputOf(
    "npm",
    "ci",
    "--omit=dev",
    "--include=optional",
    "--ignore-scripts",
    ...platform,
    "--prefix",
    project,
  );
  return join(project, "node_modules");
}

function labelOptions(names: Names | null): string[] {
  const { description, license } = manifestOf(ROOT);
  const labels = {
    "org.opencontainers.image.title": "Jangada",
    "org.opencontainers.image.description": description,
    "org.opencontainers.image.licenses": license,
    "org.opencontainers.image.version": VERSION,
    [REVISION_LABEL]: outputOf("git", "rev-parse", "HEAD"),
    ...(names !== null && {
      "org.opencontainers.image.source": repositoryUrl(names),
      "org.opencontainers.image.documentation": names.site,
    }),
  };
  return Object.entries(labels).map(([key, value]) => `--label=${key}=${value}`);
}

/**
 * Writes the image into `work`, as an archive of a folder for skopeo's transport `dir:`. `program` is the unpacked npm
 * package. The image has Docker's format, because the OCI format has no health check.
 */
export function buildImage(work: string, program: string, names: Names | null): string[] {
  const list = `localhost/jangada-release:${randomUUID()}`;
  const files = [FILES.image];
  outputOf("buildah", "manifest", "create", list);
  try {
    for (const [architecture, cpu] of ARCHITECTURES) {
      const { reference, nodeVersion } = inspectBase(architecture);
      const stage = mkdtempSync(join(work, "stage-"));
      writeImageFiles(join(stage, "app"), { program, modules: installBinaries(work, cpu), nodeVersion });
      outputOf(
        "buildah",
        ...["build", "--quiet", "--format=docker", `--platform=linux/${architecture}`, `--manifest=${list}`],
        ...[`--build-arg=BASE_IMAGE=${reference}`, `--build-context=build=${stage}`, ...labelOptions(names)],
        ...[`--file=${join(ROOT, "Dockerfile")}`, stage],
      );
      const sbom = sbomFile(FILES.image, architecture);
      cpSync(join(stage, "app/image/dist", SBOM_FILE), join(work, sbom));
      files.push(sbom);
    }
    const folder = join(work, "image");
    outputOf("buildah", "manifest", "push", "--quiet", "--all", "--format=v2s2", list, `dir:${folder}`);
    outputOf("tar", "-cf", join(work, FILES.image), "-C", folder, ".");
  } finally {
    attempt("buildah", "manifest", "rm", list);
  }
  return files;
}
