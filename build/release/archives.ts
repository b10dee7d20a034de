/** Builds the archives of the Helm chart and of the manual's site. */

import { cpSync, existsSync, mkdtempSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { outputOf, ROOT, writeText } from "../files.ts";
import type { Names } from "./names.ts";
import { repositoryUrl } from "./names.ts";
import { FILES, VERSION } from "./release-files.ts";

const CHART = "packaging/chart";
/** With these options, a repeated build gives the same archive. */
const SAME_EACH_TIME = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name", "--mode=go=rX"];

/** Copies a folder of the checkout to a new one that is called `name`. */
function copyAs(work: string, folder: string, name: string): string {
  const copy = join(mkdtempSync(join(work, "archive-")), name);
  cpSync(join(ROOT, folder), copy, { recursive: true });
  return copy;
}

function archive(file: string, folder: string, ...options: string[]): void {
  const date = existsSync(join(ROOT, ".git"))
    ? [`--mtime=@${outputOf("git", "log", "-1", "--format=%ct")}`]
    : [];
  outputOf(
    "tar",
    "-czf",
    file,
    ...SAME_EACH_TIME,
    ...date,
    ...options,
    "-C",
    dirname(folder),
    basename(folder),
  );
}

export function checkChart(): void {
  const chart = readFileSync(join(ROOT, CHART, "Chart.yaml"), "utf8");
  for (const key of ["version", "appVersion"]) {
    if (new RegExp(`^${key}: *["']?([^"'\\s]+)`, "m").exec(chart)?.[1] !== VERSION)
      throw new Error(
        `${key} in ${CHART}/Chart.yaml differs from package.json: run "npm run set-version ${VERSION}"`,
      );
  }
}

/**
 * Makes the published image the chart's default, and names its sources. Helm turns those into the annotation by which
 * GitHub links the chart to the repository.
 */
function nameChart(chart: string, names: Names): void {
  const values = readFileSync(join(chart, "values.yaml"), "utf8");
  const image = /^# Container image\..*\nimage:\n {2}#.*\n {2}repository: ""$/m;
  if (!image.test(values)) throw new Error(`cannot find image.repository in ${CHART}/values.yaml`);
  writeText(
    join(chart, "values.yaml"),
    values.replace(image, `# Container image.\nimage:\n  repository: "${names.image}"`),
  );
  const about = readFileSync(join(chart, "Chart.yaml"), "utf8");
  writeText(
    join(chart, "Chart.yaml"),
    `${about}home: "${names.site}"\nsources: ["${repositoryUrl(names)}"]\n`,
  );
}

/** A chart's archive is only its folder, so building it needs no Helm. */
export function buildChart(work: string, names: Names | null): string[] {
  const chart = copyAs(work, CHART, "jangada");
  if (names !== null) nameChart(chart, names);
  archive(join(work, FILES.chart), chart, `--exclude-from=${join(chart, ".helmignore")}`);
  return [FILES.chart];
}

export function buildSite(work: string, names: Names | null): string[] {
  outputOf("npm", "run", "docs", "--", "--base", names === null ? "/" : new URL(names.site).pathname);
  archive(join(work, FILES.site), copyAs(work, "site/dist", `jangada-site-${VERSION}`));
  return [FILES.site];
}
