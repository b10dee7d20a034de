/**
 * Publishes to the npm registry, the OCI registries and GitHub's releases, with the credentials that npm, skopeo, Helm
 * and gh already have. Each function first returns a plan, so that a conflict is found before anything is published.
 * A published version is never replaced, so a failed run can be repeated.
 */

import { join } from "node:path";
import { temporaryFolder } from "../command.ts";
import { attempt, outputOf, writeText } from "../files.ts";
import { REVISION_LABEL } from "./image.ts";
import type { Names } from "./names.ts";
import { chartOf } from "./names.ts";
import { CHECKSUMS, FILES, hashOfFile, VERSION } from "./release-files.ts";

export interface Release {
  readonly folder: string;
  readonly names: Names;
  readonly commit: string;
  /** False for a fix to an older series, which must not become `latest`. */
  readonly isNewest: boolean;
}

export interface Step {
  readonly what: string;
  readonly isPublished: boolean;
  publish(): void;
}

/**
 * Matches what skopeo prints if a registry lacks a tag or its repository. GHCR uses the two error codes of the OCI
 * distribution specification, and Harbor its own words. A manifest that is missing by its digest belongs to a tag that
 * does exist.
 */
export const NOT_IN_OCI_REGISTRY =
  /reading manifest (?!sha256:)\S+ in \S+: (?:manifest unknown|name unknown|unknown: (?:artifact|repository) \S+ not found)/i;
const CHART_LAYER = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";

/**
 * Runs a query, and returns its output, or `null` if it fails with a message that matches `absent`. Any other failure
 * is thrown, because taking it for absence could replace a published version.
 */
function lookUp(absent: RegExp, program: string, ...args: string[]): string | null {
  const { isDone, output, errors } = attempt(program, ...args);
  if (isDone) return output;
  if (absent.test(errors)) return null;
  throw new Error(`${[program, ...args].join(" ")} failed\n${errors}`);
}

function conflict(what: string): Error {
  return new Error(`${what} is already published with other content: release a new version`);
}

export function planNpmPackage({ folder, names, isNewest }: Release, kind: "server" | "client"): Step {
  const what = `${names[kind]}@${VERSION}`;
  const file = join(folder, FILES[kind]);
  // Some versions of npm print nothing, and do not fail, if the package lacks this version.
  const integrity =
    lookUp(/E404/, "npm", "view", "--prefer-online", "--loglevel=error", what, "dist.integrity") || null;
  if (integrity !== null && integrity !== `sha512-${hashOfFile("sha512", file).digest("base64")}`)
    throw conflict(what);
  // Only a GitHub runner can attest where a package was built. npm logs why it was not trusted only when verbose.
  const onGitHub = process.env["GITHUB_ACTIONS"] === "true";
  const options = [
    "--access=public",
    `--tag=${isNewest ? "latest" : "previous"}`,
    ...(onGitHub ? ["--provenance", "--loglevel=verbose"] : ["--loglevel=warn"]),
  ];
  return {
    what,
    isPublished: integrity !== null,
    publish: () => outputOf("npm", "publish", file, ...options),
  };
}

/** The base image changes between builds, so an image counts as the same if it is from the same commit. */
export function planImage({ folder, names, commit, isNewest }: Release): Step[] {
  const [what, latest] = [`${names.image}:${VERSION}`, `${names.image}:latest`];
  const inspect = (reference: string) =>
    JSON.parse(lookUp(NOT_IN_OCI_REGISTRY, "skopeo", "inspect", "--no-tags", reference) ?? "null");
  const copy = (from: string, to: string) =>
    outputOf("skopeo", "copy", "--quiet", "--all", "--retry-times=3", from, `docker://${to}`);
  const unpacked = temporaryFolder();
  outputOf("tar", "-xf", join(folder, FILES.image), "-C", unpacked);
  if (inspect(`dir:${unpacked}`)?.Labels[REVISION_LABEL] !== commit)
    throw new Error(`${FILES.image} was built from another commit: build it again`);
  const published = inspect(`docker://${what}`);
  if (published !== null && published.Labels?.[REVISION_LABEL] !== commit) throw conflict(what);
  const steps = [{ what, isPublished: published !== null, publish: () => copy(`dir:${unpacked}`, what) }];
  if (isNewest) {
    const isPublished = published !== null && inspect(`docker://${latest}`)?.Digest === published.Digest;
    steps.push({ what: latest, isPublished, publish: () => copy(`docker://${what}`, latest) });
  }
  return steps;
}

export function planChart({ folder, names }: Release): Step {
  const what = `${chartOf(names)}:${VERSION}`;
  const file = join(folder, FILES.chart);
  const manifest = lookUp(NOT_IN_OCI_REGISTRY, "skopeo", "inspect", "--raw", `docker://${what}`);
  if (manifest !== null) {
    const { layers = [] }: { layers?: { mediaType: string; digest: string }[] } = JSON.parse(manifest);
    const digest = layers.find(({ mediaType }) => mediaType === CHART_LAYER)?.digest;
    if (digest !== `sha256:${hashOfFile("sha256", file).digest("hex")}`) throw conflict(what);
  }
  return {
    what,
    isPublished: manifest !== null,
    publish: () => outputOf("helm", "push", file, `oci://${names.charts}`),
  };
}

/** The release is a draft until it has all its files, because GitHub can lock the files of a published one. */
export function planGitHubRelease(
  { folder, names, isNewest }: Release,
  files: readonly string[],
  notes: string,
): Step {
  const tag = `v${VERSION}`;
  const target = [tag, `--repo=${names.repository}`];
  const found = lookUp(/release not found/, "gh", "release", "view", ...target, "--json=isDraft");
  const publish = () => {
    const notesFile = join(temporaryFolder(), "notes.md");
    writeText(notesFile, notes);
    const text = [`--title=Jangada ${VERSION}`, `--notes-file=${notesFile}`];
    if (found === null) outputOf("gh", "release", "create", ...target, "--draft", "--verify-tag", ...text);
    const paths = [...files, CHECKSUMS].map((file) => join(folder, file));
    outputOf("gh", "release", "upload", ...target, "--clobber", ...paths);
    outputOf("gh", "release", "edit", ...target, "--draft=false", `--latest=${isNewest}`);
  };
  const isPublished = found !== null && !JSON.parse(found).isDraft;
  return { what: `the release ${tag} of ${names.repository}`, isPublished, publish };
}
