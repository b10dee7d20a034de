/** Checks that a release may be published from this checkout, and publishes what earlier runs of the script have built. */

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { say } from "../command.ts";
import { outputOf, ROOT } from "../files.ts";
import { releaseNotes } from "./changelog.ts";
import type { Names } from "./names.ts";
import { NAMES_FILE, readNames, repositoryUrl } from "./names.ts";
import type { Release } from "./registries.ts";
import { planChart, planGitHubRelease, planImage, planNpmPackage } from "./registries.ts";
import { ARCHITECTURES, debFile, FILES, sbomFile, VERSION, writeChecksums } from "./release-files.ts";
import { compareVersions, isVersion } from "./versions.ts";

const TAG = `v${VERSION}`;
const NPM_PACKAGES = ["client", "server"] as const;

/** Returns the files that the GitHub release gets. The image is only in its registry. */
function downloads(): string[] {
  const architectures = [...ARCHITECTURES.keys()];
  const packages = [FILES.server, FILES.client, ...architectures.map(debFile)];
  const sboms = [
    ...packages.map((file) => sbomFile(file)),
    ...architectures.map((one) => sbomFile(FILES.image, one)),
  ];
  return [...packages, FILES.chart, FILES.site, ...sboms].sort();
}

/** Returns the names, if this is a run for the owner's repository. A fork has the same names.json. */
function ownNames(): Names {
  const names = readNames();
  if (names === null) throw new Error(`there is no ${NAMES_FILE}: follow docs/contributing/publishing.md`);
  const repository = process.env["GITHUB_REPOSITORY"];
  if (repository !== names.repository)
    throw new Error(
      `only ${names.repository} publishes under these names, but GITHUB_REPOSITORY is ${repository ?? "not set"}`,
    );
  return names;
}

/** Returns the checkout's commit, if it is exactly the version's tag. */
function taggedCommit(): string {
  if (!isVersion(VERSION)) throw new Error(`only versions such as 1.2.3 are published, not ${VERSION}`);
  if (!outputOf("git", "tag", "--points-at", "HEAD").split("\n").includes(TAG))
    throw new Error(`package.json has version ${VERSION}, but this commit does not have the tag ${TAG}`);
  if (outputOf("git", "status", "--porcelain", "--untracked-files=no") !== "")
    throw new Error("the checkout has uncommitted changes");
  return outputOf("git", "rev-parse", "HEAD");
}

/** Returns whether a higher version has a tag. A mistyped tag does not count, because it cannot have been published. */
function hasHigherRelease(): boolean {
  const tags = outputOf("git", "tag", "--list", "v*").split("\n");
  return tags.some((tag) => {
    const version = tag.slice(1);
    if (!isVersion(version) || compareVersions(version, VERSION) <= 0) return false;
    return JSON.parse(outputOf("git", "show", `${tag}:package.json`)).version === version;
  });
}

function checkFiles({ folder, names, commit }: Release): void {
  const missing = [...downloads(), FILES.image].filter((file) => !existsSync(join(folder, file)));
  if (missing.length > 0) throw new Error(`build these files into ${folder} first: ${missing.join(", ")}`);
  for (const kind of NPM_PACKAGES) {
    const { name, gitHead } = JSON.parse(
      outputOf("tar", "-xzOf", join(folder, FILES[kind]), "package/package.json"),
    );
    if (name !== names[kind] || gitHead !== commit)
      throw new Error(`${FILES[kind]} was built from another commit: build it again`);
  }
}

export function publishRelease(folder: string): void {
  const names = ownNames();
  const commit = taggedCommit();
  const isNewest = !hasHigherRelease();
  const release = { folder, names, commit, isNewest };
  const changelog = readFileSync(join(ROOT, "CHANGELOG.md"), "utf8");
  const notes = releaseNotes(changelog, VERSION, `${repositoryUrl(names)}/blob/${TAG}/`);
  checkFiles(release);
  writeChecksums(folder, downloads());

  // npm comes first, because its settings are the most likely to be wrong. The chart follows the image that it runs,
  // and the release that announces everything comes last.
  const steps = [
    ...NPM_PACKAGES.map((kind) => planNpmPackage(release, kind)),
    ...planImage(release),
    planChart(release),
    planGitHubRelease(release, downloads(), notes),
  ];
  for (const { what, isPublished, publish } of steps) {
    say(isPublished ? `already published: ${what}` : `publishing ${what}`);
    if (!isPublished) publish();
  }
  // Only an action can deploy to GitHub Pages, so the workflow is told whether the site is to be replaced.
  const outputs = process.env["GITHUB_OUTPUT"];
  if (outputs) appendFileSync(outputs, `newest=${isNewest}\n`);
}
