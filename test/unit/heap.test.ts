/** In a process of its own, because V8's flags hold for a whole process. V8's tag of its flags tells one tuning from another. */
import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { builtFile } from "../../load/lib/paths.js";

const SCRIPT = `
import { cachedDataVersionTag as tag } from "node:v8";
import { crowdArrives, crowdIsIn } from "${pathToFileURL(builtFile("src", "runtime", "heap.js"))}";
const [plainLine, tlsLine, tags] = [{}, {}, { before: tag() }];
crowdArrives(plainLine, "plain");
tags.plain = tag();
crowdArrives(tlsLine, "tls");
tags.both = tag();
crowdIsIn(plainLine);
tags.tls = tag();
crowdIsIn(tlsLine);
console.log(JSON.stringify({ ...tags, after: tag() }));
`;

it("V8 knows the flags, a TLS crowd's tuning goes first, and the defaults return after the last crowd", async () => {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [
    "--input-type=module",
    "-e",
    SCRIPT,
  ]);
  const { before, plain, both, tls, after } = JSON.parse(stdout);
  expect(stderr).toBe("");
  expect(new Set([before, plain, tls]).size).toBe(3);
  expect({ both, after }).toEqual({ both: tls, after: before });
});
