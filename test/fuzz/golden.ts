/** Reads the repository's golden files (saved examples of each format), to use as the fuzzer's first inputs. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../load/lib/paths.ts";

/** Returns the name and bytes of each case. */
export function goldenCases(file: string): [string, Buffer][] {
  const text = readFileSync(join(repositoryRoot(), "test", "unit", "golden", file), "utf8");
  return text
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => {
      const [name = "", hex = ""] = line.split(" ");
      return [name, Buffer.from(hex, "hex")];
    });
}
