/** Tests how the LMDB file check tracks the pages in use, and validates the lists of free pages. */
import { describe, expect, it } from "vitest";
import { LmdbPages } from "../../../src/store/state/lmdb-file.ts";

function listOf(...entries: readonly number[]): Buffer {
  const list = Buffer.alloc(entries.length * 8);
  for (const [place, entry] of entries.entries()) list.writeBigInt64LE(BigInt(entry), place * 8);
  return list;
}

describe("marking LMDB pages as used", () => {
  it.each<[string, number, number, boolean]>([
    ["accepts the first tree page", 2, 1, true],
    ["accepts the last page", 9, 1, true],
    ["accepts a range of pages", 5, 5, true],
    ["rejects a meta page", 1, 1, false],
    ["rejects a page beyond the last", 10, 1, false],
    ["rejects a range that ends beyond the last page", 8, 3, false],
    ["rejects an empty range", 5, 0, false],
    ["rejects NaN", Number.NaN, 1, false],
    ["rejects a huge page number", 2 ** 60, 1, false],
  ])("%s", (_what, first, count, expected) => {
    expect(new LmdbPages(10, 10).take(first, count)).toBe(expected);
  });

  it("rejects a page that is already used", () => {
    const pages = new LmdbPages(10, 10);
    expect([pages.take(4, 3), pages.take(7, 1), pages.take(3, 2), pages.take(5, 1)]).toEqual([
      true,
      true,
      false,
      false,
    ]);
  });
});

describe("a list of free pages", () => {
  it.each<[string, Buffer, boolean]>([
    ["valid when empty", listOf(0), true],
    ["valid with single pages", listOf(3, 8, 2, 9), true],
    ["valid with empty slots", listOf(4, 0, 8, 0, 0), true],
    ["valid with a range of pages", listOf(3, -3, 6, 2), true],
    ["valid with a count below its length", listOf(1, 8, 4, 4), true],
    ["invalid with a used page", listOf(1, 4), false],
    ["invalid with a range that has a used page", listOf(2, -3, 3), false],
    ["invalid with a duplicate page", listOf(2, 8, 8), false],
    ["invalid with a page beyond the file", listOf(1, 10), false],
    ["invalid with a meta page", listOf(1, 1), false],
    ["invalid with a count above its length", listOf(3, 8, 9), false],
    ["invalid with a negative count", listOf(-1, 8), false],
    ["invalid with a range that has no first page", listOf(2, 8, -2), false],
    ["invalid without a count", Buffer.alloc(0), false],
    ["invalid with half an entry", Buffer.alloc(12), false],
  ])("is %s", (_what, list, expected) => {
    const pages = new LmdbPages(10, 10);
    pages.take(4, 1);
    expect(pages.takeFree(list)).toBe(expected);
  });
});

it("an LMDB file that is cut short passes the check only if all of its missing pages are free", () => {
  const pages = new LmdbPages(10, 7);
  expect([pages.take(7, 1), pages.take(5, 3), pages.takeFree(listOf(2, 7, 9))]).toEqual([false, false, true]);
  expect(pages.lacksOnlyFree).toBe(false);
  expect([pages.takeFree(listOf(1, 8)), pages.lacksOnlyFree]).toEqual([true, true]);
});

it.each<[string, number, Buffer, boolean]>([
  ["a range that crosses the end of the file", 10, listOf(2, -5, 5), true],
  ["a page that is listed twice", 10, listOf(3, -3, 7, 8), false],
  ["a page that is listed twice in place of another", 10, listOf(3, 7, 7, 9), false],
  ["a corrupt count that no array could hold", 2 ** 50, listOf(2, -3, 7), false],
])("the missing pages of an LMDB file, with %s", (_what, count, list, expected) => {
  const pages = new LmdbPages(count, 7);
  expect([pages.takeFree(list), pages.lacksOnlyFree]).toEqual([true, expected]);
});
