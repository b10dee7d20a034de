/** Runs `jangada doctor` against a node. */

import { execFile } from "node:child_process";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { builtFile } from "../../lib/paths.ts";

/**
 * Runs the `doctor` of the node's own build, and resolves with its exit code and its standard output. It runs at a low
 * priority, because on a busy machine its start would delay the nodes that are being measured.
 */
export function runDoctor({ http, place }: ClusterNode): Promise<{ code: number; output: string }> {
  const program = place.program ?? builtFile("jangada.js");
  const args = ["-n", "10", process.execPath, program, "doctor", "--url", `http://${http.host}:${http.port}`];
  return new Promise((resolve) => {
    execFile("nice", args, { timeout: 60_000 }, (error, output) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? -1), output }),
    );
  });
}
