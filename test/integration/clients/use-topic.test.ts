/** Runs the React example, and tests that it shows stored and new messages, and disconnects when its component unmounts. */
import { Window } from "happy-dom";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.js";
import { startTestNode, type TestNode } from "../../support/test-node.js";

let node: TestNode;
let window: Window;
beforeAll(async () => {
  node = await startTestNode();
  window = new Window({ url: node.url });
  // Stub only the globals that React and the client use. `fetch` and streams remain Node's.
  const { document, navigator } = window;
  const globals = { window, document, navigator, location: { origin: node.url } };
  for (const [name, value] of Object.entries(globals)) vi.stubGlobal(name, value);
});
afterAll(async () => {
  vi.unstubAllGlobals();
  await window.happyDOM.close();
  await node.close();
});

it("the React example shows stored and new messages, and disconnects when it unmounts", async () => {
  const [{ createElement }, { createRoot }, { Room }] = await Promise.all([
    import("react"),
    import("react-dom/client"),
    import("./room.js"),
  ]);
  const client = new Jangada(node.url);
  await client.publish("room", "before");

  const place = window.document.createElement("div");
  const root = createRoot(place as never);
  root.render(createElement(Room));
  await expect.poll(() => place.textContent).toBe("open: before");
  await client.publish("room", "after");
  await expect.poll(() => place.textContent).toBe("open: before, after");
  await client.topics.delete("room");
  await expect.poll(() => place.textContent).toBe("lost: before, after");

  root.unmount();
  const open = async (): Promise<unknown> => (await fetch(`${node.url}/clients`)).json();
  await expect.poll(open).toMatchObject({ clients: [] });
});
