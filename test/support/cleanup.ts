/** Closes resources when the running test ends, newest first. Concurrent tests must use the hooks of their own context instead. */
import { onTestFinished } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../load/lib/support.ts";

/** Waits for a node, a server or a stream, and closes it when the test ends. */
export async function autoClose<Thing extends { close(): unknown }>(opening: Promise<Thing>): Promise<Thing> {
  const thing = await opening;
  onTestFinished(async () => void (await thing.close()));
  return thing;
}

export function testDirectory(purpose: string): string {
  const directory = temporaryDirectory(purpose);
  onTestFinished(() => removeDirectory(directory));
  return directory;
}
