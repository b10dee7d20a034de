/** Tests webhook URLs and secrets: how they are stored, and how they are masked in listings. */
import { expect, it } from "vitest";
import { describeDestination, makeDestination, urlOf } from "../../../src/protocols/webhook/destination.ts";

const make = (url: string, before = "") => makeDestination({ url, body: "record" }, before);

it.each([
  ["https://crm.example/hook", "https://crm.example/hook"],
  [" HTTP://Crm.Example:8080 ", "http://crm.example:8080/"],
  ["https://ann:sesame@crm.example/api/v1/events?key=sesame", "https://***@crm.example/api/v1/events?***"],
  ["https://sesame@crm.example/", "https://***@crm.example/"],
  ["https://chat.example/services/T0/B0/sesame", "https://chat.example/services/***"],
  ["https://chat.example/api/webhooks/1/sesame", "https://chat.example/api/webhooks/***"],
  ["https://notify.example/sesame", "https://notify.example/***"],
  ["http://[::1]:81/sesame/hook", "http://[::1]:81/***"],
])("the webhook URL %s is masked as %s, and saving the masked form keeps the original", (url, to) => {
  const { destination } = make(url);
  expect(describeDestination(destination)).toEqual({ to, body: "record" });
  expect(urlOf(make(to, destination).destination)).toBe(new URL(url).href);
});

it.each([
  ["crm.example/sesame", "must begin with http:// or https://"],
  ["ftp://crm.example/sesame", "must begin with http:// or https://"],
  ["http:///sesame", "and a host"],
  ["https://crm.example:99999/sesame", "no valid host and port"],
  ["https://ann:sesame/x@crm.example", "in a password"],
  ["https://crm.example:0/sesame", "the port"],
  ["https://crm.example/sesame\r\nX: y", "control character"],
  ["https://crm.example/?key=a#sesame", "%23"],
  ["https://crm.example/***?sesame", "give the whole address"],
])("the invalid URL %j is rejected, and the error does not echo it", (url, cause) => {
  const refusal = { code: "invalid_request", message: expect.stringContaining(cause) };
  expect(() => make(url)).toThrow(expect.objectContaining(refusal));
  expect(() => make(url)).not.toThrow("sesame");
});

it("a URL that is too long is rejected, and so is a masked URL for another host", () => {
  expect(() => make(`https://crm.example/${"a".repeat(8_000)}`)).toThrow("longer than 8000");
  const { destination } = make("https://crm.example/sesame");
  expect(() => make("https://other.example/***", destination)).toThrow("give the whole address");
});

it("a signing secret is generated once, and kept when the URL changes", () => {
  const first = make("https://crm.example/");
  expect(first.secret).toMatch(/^whsec_[A-Za-z0-9+/]{43}=$/);
  expect(make("https://crm.example/").secret).not.toBe(first.secret);
  expect(make("https://other.example/", first.destination)).toEqual({
    destination: expect.stringContaining(String(first.secret)),
    secret: null,
  });
});
