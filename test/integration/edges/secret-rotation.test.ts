/** Tests changing the cluster secret in a cluster with edges. During the change, a node accepts a second secret. */
import { chmodSync } from "node:fs";
import { expect, it } from "vitest";
import { examineNode } from "../../../src/cli/doctor/node-examination.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { loadClusterSecret } from "../../../src/config/secret-file.ts";
import { logConfigWarnings } from "../../../src/node/launch.ts";
import { dialMember } from "../../../src/replica/feed/net/dial-member.ts";
import { type Line, loggerInto } from "../tls/support.ts";
import { secretFile, started } from "./stage.ts";

type Files = Pick<ServeConfig, "clusterSecretFile" | "additionalClusterSecretFile">;

const OLD = "o".repeat(32);
const NEW = "n".repeat(32);

function files(own: string | null, additional: string | null = null): Files {
  return {
    clusterSecretFile: own && secretFile(own),
    additionalClusterSecretFile: additional && secretFile(additional),
  };
}

function warningsOf(given: Files): Line[] {
  const lines: Line[] = [];
  logConfigWarnings({ ...defaultConfig(), ...given }, loggerInto(lines), []);
  return lines;
}

it("during a cluster secret rotation, an edge and a member connect only if they are at most one step apart", async () => {
  const steps = [files(OLD), files(OLD, NEW), files(NEW, OLD), files(NEW)];
  for (const [memberStep, ofMember] of steps.entries()) {
    const { url } = await started(ofMember);
    for (const [edgeStep, ofEdge] of steps.entries()) {
      const dialing = dialMember(url, "request", loadClusterSecret(ofEdge), 30_000);
      if (Math.abs(memberStep - edgeStep) <= 1) (await dialing).destroy();
      else await expect(dialing).rejects.toMatchObject({ code: "edge_refused" });
    }
  }
});

it("an invalid additional cluster secret gives an error that names its flag", () => {
  expect(() => warningsOf(files(null, NEW))).toThrow(
    "--additional-cluster-secret-file: needs --cluster-secret-file",
  );
  expect(() => warningsOf(files(OLD, "short"))).toThrow(/^--additional-cluster-secret-file: .*5 bytes/);
});

it("a node warns when it has two different cluster secrets, and when other accounts can read a secret file", () => {
  expect(warningsOf(files(OLD, `${OLD}\n`))).toEqual([]);
  const file = secretFile(NEW);
  chmodSync(file, 0o644);
  expect(warningsOf({ ...files(OLD), additionalClusterSecretFile: file })).toMatchObject([
    { file, msg: expect.stringContaining("chmod 600") },
    { file, msg: expect.stringContaining("accepts two cluster secrets") },
  ]);
});

it("doctor reports an unfinished rotation of the cluster secret", async () => {
  const { url } = await started(files(NEW, OLD));
  expect(await examineNode(new URL(url))).toContainEqual({
    verdict: "warning",
    text: expect.stringContaining("Node 1 accepts an additional cluster secret"),
  });
});
