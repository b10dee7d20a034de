/** Tests which Host names are allowed for a given listen address and --http-hosts setting. */
import { expect, test } from "vitest";
import { loadConfig } from "../../../src/config/config.js";

const OPEN = ["--host=0.0.0.0", "--allow-anonymous"];

test.each<[string, readonly string[], readonly string[]]>([
  ["on a loopback address, no extra host name is allowed by default", [], []],
  ["on any other address, every host name is allowed by default", OPEN, ["*"]],
  ["with --http-hosts, only the given names are allowed", [...OPEN, "--http-hosts=a.example"], ["a.example"]],
])("%s", (_name, argv, expected) => {
  expect(loadConfig({ argv, environment: {}, readFile: () => "" })).toMatchObject({ httpHosts: expected });
});

test("--http-hosts rejects a name with a port, a scheme or a partial wildcard", () => {
  for (const name of ["a.example:80", "http://a.example", "*.example"]) {
    const load = () => loadConfig({ argv: ["--http-hosts", name], environment: {}, readFile: () => "" });
    expect(load).toThrow("flag --http-hosts: must be host names without ports");
  }
});
