/** Tests on which addresses a node starts open, and which names --http-hosts accepts. */
import { expect, test } from "vitest";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import { startsOpen } from "../../../src/config/hosts.ts";

test.each([
  ["", true],
  ["--host=0.0.0.0", false],
  ["--host=0.0.0.0 --allow-anonymous", true],
  ["--host=0.0.0.0 --published-host=127.0.0.1", true],
  ["--host=0.0.0.0 --published-host=[::1]", true],
  ["--host=0.0.0.0 --published-host=0.0.0.0", false],
  ["--host=0.0.0.0 --published-host=127.0.0.1 --no-allow-anonymous", false],
  ["--published-host=192.0.2.1", false],
  ["--published-host=192.0.2.1 --allow-anonymous", true],
])("whether a node with the flags '%s' starts open: %s", (flags, expected) => {
  const argv = flags.split(" ").filter(Boolean);
  expect(startsOpen(loadConfig({ argv, environment: {}, readFile: () => "" }) as ServeConfig)).toBe(expected);
});

test("--http-hosts rejects a name with a port, a scheme or a partial wildcard", () => {
  for (const name of ["a.example:80", "http://a.example", "*.example"]) {
    const load = () => loadConfig({ argv: ["--http-hosts", name], environment: {}, readFile: () => "" });
    expect(load).toThrow("flag --http-hosts: must be host names without ports");
  }
});
