/** Starts the slowest test files first, so that a run does not end with one worker busy for minutes. */
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** Path prefixes, slowest first. All other files follow in vitest's order. */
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
  // Files that need their own process go first. Running one later would end a shared process and discard its optimised code.
  if (project.config.isolate) return -1;
  const place = SLOWEST.findIndex((part) => moduleId.replace("/integration/", "/").includes(`/test/${part}`));
  return place === -1 ? SLOWEST.length : place;
}

export class SlowestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).sort((one, other) => rank(one) - rank(other));
  }
}
