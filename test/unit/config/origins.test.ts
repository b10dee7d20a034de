/** Tests that `--cors-origins` converts each origin to the form that browsers send, so that the two can be compared. */
import { expect, test } from "vitest";
import { loadConfig } from "../../../src/config/config.ts";

const load = (origins: string): unknown =>
  loadConfig({ argv: ["--cors-origins", origins], environment: {}, readFile: () => "" });

test.each([
  ["a site", "https://app.example", "https://app.example"],
  ["an origin with capitals and a trailing slash", "https://App.Example/", "https://app.example"],
  ["a default port", "http://app.example:80", "http://app.example"],
  ["a non-ASCII name", "https://bücher.example", "https://xn--bcher-kva.example"],
  ["an IPv6 address", "http://[::1]:3000", "http://[::1]:3000"],
  ["an app (Capacitor)", "capacitor://localhost", "capacitor://localhost"],
  ["an app (Ionic)", "ionic://localhost", "ionic://localhost"],
  ["an app (Tauri)", "tauri://localhost", "tauri://localhost"],
  ["an extension", "chrome-extension://abcdefghijklmnop", "chrome-extension://abcdefghijklmnop"],
  ["all extensions of a browser", "moz-extension://*", "moz-extension://*"],
  ["all subdomains", "https://*.example.org", "https://*.example.org"],
  ["all ports", "http://localhost:*", "http://localhost:*"],
  ["the origin of local files", "null", "null"],
])("--cors-origins accepts and normalizes %s: %s", (_name, written, kept) => {
  expect(load(written)).toMatchObject({ corsOrigins: [kept] });
});

test.each([
  ["a path", "https://app.example/x"],
  ["no scheme", "app.example"],
  ["a port but no scheme", "localhost:3000"],
  ["a password", "https://a:b@app.example"],
  ["no host", "file://"],
  ["two wildcard labels", "https://*.*.example"],
])("an origin with %s is rejected, with a valid example in the error", (_name, written) => {
  expect(() => load(written)).toThrow(/^flag --cors-origins: must be origins such as https:\/\/example\.org/);
});
