/** Checks the Kubernetes guide's warning of volumes that a member cannot recognise as copies. */
import { expect, it } from "vitest";
import { NAMES } from "../../../src/replica/directory/data-directory.ts";
import { readText } from "../../tidy/source.ts";
import { textUnder } from "./doc-commands.ts";

it("the Kubernetes guide warns of volume snapshots and clones, and names the file that marks a copy", () => {
  const section = textUnder(readText("docs/operations/kubernetes.md"), "Volume snapshots and clones");
  const text = section.replace(/\s+/g, " ");
  expect(text).toContain("**Do not start a member on a snapshot or a clone of a volume**");
  expect(text).toContain("acknowledged messages can be lost");
  expect(text).toContain(`an empty file named \`${NAMES.copied}\``);
});
