/** Tests the built file of the client that the manual tells apps to copy or to load from a node. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.js";
import { startTestNode } from "../../support/test-node.js";
import { readText } from "../../tidy/source.js";

it("dist/client/follow-stream.js imports no other file, and a node serves it", async () => {
  const text = readText("dist/client/follow-stream.js");
  expect(text).not.toMatch(/\b(?:from|import)\s*\(?"/);
  const { url } = await autoClose(startTestNode());
  expect(await (await fetch(`${url}/assets/follow-stream.js`)).text()).toBe(text);
});
