/** Tests the built files of the client, which apps copy, serve or load from a node. */
import { readdirSync } from "node:fs";
import { expect, it } from "vitest";
import { builtFile } from "../../../load/lib/paths.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";

it("dist/client/follow-stream.js imports no other file, and a node serves it", async () => {
  const text = readText("dist/client/follow-stream.js");
  expect(text).not.toMatch(/\b(?:from|import)\s*\(?"/);
  const { url } = await autoClose(startTestNode());
  expect(await (await fetch(`${url}/assets/follow-stream.js`)).text()).toBe(text);
});

it("the client's code is its entry points and one shared file, none of them in a subfolder", () => {
  const files = readdirSync(builtFile("client"), { recursive: true, encoding: "utf8" });
  expect(files.filter((file) => file.endsWith(".js")).sort()).toEqual([
    expect.stringMatching(/^chunk-\w+\.js$/),
    "follow-stream.js",
    "index.js",
    "react.js",
  ]);
});
