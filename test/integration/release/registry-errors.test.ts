/** Tests which of skopeo's errors mean that a version is not yet published. Any other must stop a release. */
import { expect, it } from "vitest";

// The build scripts are JavaScript, which the tests' compiler settings do not read.
const { NOT_IN_OCI_REGISTRY } = await import(
  new URL("../../../build/release/registries.ts", import.meta.url).href
);

const printed = (reference: string, reason: string): string =>
  `level=fatal msg="Error parsing image name: reading manifest ${reference} in registry.example:5000/team/a: ${reason}"`;

it.each([
  "manifest unknown",
  "manifest unknown: manifest unknown",
  "name unknown",
  "name unknown: repository name not known to registry",
  "unknown: artifact team/a:2.0.0 not found",
  "unknown: repository team/a not found",
])("a version is not yet published if the registry says: %s", (reason) => {
  expect(printed("2.0.0", reason)).toMatch(NOT_IN_OCI_REGISTRY);
});

it.each([
  ["2.0.0", "denied: denied"],
  ["2.0.0", "unauthorized: project team not found: project team not found"],
  ["2.0.0", "StatusCode: 404, <html>not found</html>"],
  ["2.0.0", "received unexpected HTTP status: 500 Internal Server Error"],
  [`sha256:${"a".repeat(64)}`, "manifest unknown"],
])("a version may be published if reading %s fails with: %s", (reference, reason) => {
  expect(printed(reference, reason)).not.toMatch(NOT_IN_OCI_REGISTRY);
});
