import { expect, it } from "vitest";
import { refusalOfNode } from "../../../src/base/runtime/node-version.ts";
import { readText } from "../../tidy/source.ts";

it.each(["26.1.0", "26.15.1", "27.0.0", "100.0.0"])("Node %s is accepted", (version) => {
  expect(refusalOfNode(version)).toBeNull();
});

it.each(["8.17.0", "20.19.3", "25.9.0", "26.0.0"])(
  "Node %s is told the minimum in package.json",
  (version) => {
    const minimum = JSON.parse(readText("package.json")).engines.node.replace(">=", "");
    expect(refusalOfNode(version)).toBe(
      `Jangada needs Node ${minimum} or newer, but this is Node ${version}.`,
    );
  },
);
