/** Tests the notation in which the conformance sequences describe packets. */
import { describe, expect, it } from "vitest";
import { packetOf } from "../../../load/conformance/sequences/files.ts";

describe("the packet notation", () => {
  it.each([
    ["hex", "82 0B01", "820b01"],
    ["fixed-width numbers", "i255 H258 k10 m1 s3 L65536", "ff 0102 000a 0001 0003 00010000"],
    ["a remaining length", "r0 r127 r128 r321 v2", "00 7f 8001 c102 02"],
    ["a remaining length above the specification's maximum", "r268435456", "8080808001"],
    ["text, with spaces in it", "s5 'to pa' 01", "0005 746f207061 01"],
    ["quoted text that looks like hex or a number", "'r10' '00'", "723130 3030"],
    ["words separated by several spaces", "E0  r1   82", "e0 01 82"],
  ])("encodes %s", (_, script, hex) => {
    expect(packetOf(script).toString("hex")).toBe(hex.replaceAll(" ", ""));
  });

  it.each(["zz", "12 3", "rx", "s-1"])("rejects the invalid script %s", (script) => {
    expect(() => packetOf(script)).toThrow(/neither|not a number/);
  });
});
