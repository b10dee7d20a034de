/** The order of test files: what takes minutes begins first, so that no worker is left alone with it at the end. */
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** From the longest on; all others follow, as vitest has them. */
const SLOWEST = [
  "sim/sim",
  "access/matrix",
  "large-requests/",
  "cluster/",
  "docs/",
  "sim/",
  "cli/",
  "disk-calls/",
  "crash",
];

function rank({ moduleId, project }: TestSpecification): number {
  // vitest ends a shared process when the next file needs its own, and the loaded and optimised code is lost.
  if (project.config.isolate) return -1;
  const place = SLOWEST.findIndex((part) => moduleId.replace("/integration/", "/").includes(`/test/${part}`));
  return place === -1 ? SLOWEST.length : place;
}

export class SlowestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).sort((one, other) => rank(one) - rank(other));
  }
}
