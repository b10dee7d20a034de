/** How many sockets a process may have when it needs descriptors for its own files. */
import { describe, expect, it } from "vitest";
import { openFilesMax, socketsWithin } from "../../../src/base/runtime/open-files.js";

const LIMITS = `Limit                     Soft Limit           Hard Limit           Units
Max cpu time              unlimited            unlimited            seconds
Max open files            1024                 524288               files
`;

describe("the ceiling of open files", () => {
  it.each([
    ["a number", LIMITS, 1_024],
    ["none", LIMITS.replace("1024  ", "unlimited"), Number.POSITIVE_INFINITY],
    ["something else", "?", Number.POSITIVE_INFINITY],
  ])("is %s", (_what, text, files) => {
    expect(openFilesMax(() => text)).toBe(files);
  });

  it("is none where the system does not tell", () => {
    const fails = (): string => {
      throw new Error("ENOENT");
    };
    expect(openFilesMax(fails)).toBe(Number.POSITIVE_INFINITY);
  });
});

describe("sockets", () => {
  const needs = {
    retentionBytes: 1_000,
    messageSegmentBytes: 100,
    snapshotLogBytes: 200,
    logSegmentBytes: 100,
  };

  it.each([
    ["some", 1_000, 22],
    ["more", 2_000, 42],
    ["more than the store has open at once", 1e9, 128],
  ])("leave room for segments with their indexes where %s are kept", (_what, retentionBytes, files) => {
    expect(socketsWithin(1_024, { ...needs, retentionBytes })).toBe(1_024 - 64 - files - 18);
  });

  it("are a few at least, and any number without a ceiling", () => {
    expect(socketsWithin(60, needs)).toBe(16);
    expect(socketsWithin(Number.POSITIVE_INFINITY, needs)).toBe(Number.POSITIVE_INFINITY);
  });
});
