/** Gives a test the broker of an in-process node, for storing what only old data contains. */
import { vi } from "vitest";
import { LocalBroker } from "../../src/replica/local-broker.ts";

/** Resolves with the broker that submits the first command during `write`. */
export async function brokerOf(write: () => Promise<unknown>): Promise<LocalBroker> {
  using submit = vi.spyOn(LocalBroker.prototype, "submit");
  await write();
  return submit.mock.contexts[0] as LocalBroker;
}
