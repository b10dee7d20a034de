/** Counts the function calls in the product's code, as a measure of work that does not depend on timing. */
import { Session } from "node:inspector/promises";

/**
 * Runs `work`, and returns the number of calls to functions in src/ and common/ meanwhile. It inspects the whole
 * process, so use it only in an isolated test.
 */
export async function callsDuring(work: () => Promise<void>): Promise<number> {
  const session = new Session();
  session.connect();
  try {
    await session.post("Profiler.enable");
    await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
    await session.post("Profiler.takePreciseCoverage");
    await work();
    const { result } = await session.post("Profiler.takePreciseCoverage");
    return result
      .filter(({ url }) => /\/(src|common)\//.test(url) && !url.includes("/node_modules/"))
      .flatMap(({ functions }) => functions)
      .reduce((sum, { ranges }) => sum + (ranges[0]?.count ?? 0), 0);
  } finally {
    session.disconnect();
  }
}
