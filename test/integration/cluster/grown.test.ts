/** Tests that a node that joins a single node can serve the messages that were stored before it joined. */
import { afterEach, expect, it } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { postMessage } from "../../support/http-calls.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

const nodes: TestNode[] = [];
afterEach(async () => {
  // Close the nodes together, because the first may need the second for a clean shutdown.
  await Promise.all(nodes.splice(0).map((node) => node.close()));
});

it("a node that joins a formerly single node serves the earlier messages with the same ids", async () => {
  const alone = await startTestNode();
  const answer = await postMessage(alone.url, "a", "before");
  const { id } = (await answer.json()) as { id: string };
  await alone.stop();

  const first = await startTestNode({ dataDir: alone.dataDir, peerPort: await freePort() });
  nodes.push(first);
  const second = await startTestNode({ nodeId: "2", joinUrl: first.url, peerPort: await freePort() });
  nodes.push(second);
  const history = await fetch(`${second.url}/topics/a/messages`);
  expect(await history.json()).toMatchObject({ messages: [{ id, payload: "before" }], next: null });
});
