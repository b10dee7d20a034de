/**
 * Validates an LMDB data file before LMDB opens it, so that damage is reported as `store_corrupt` with a
 * remedy.
 *
 * The checksums of the state store cannot replace this check. A value is verified only after LMDB has
 * followed the pages to it, and LMDB trusts its pages: a damaged page can kill the process with SIGSEGV,
 * SIGABRT or SIGBUS. A trial read in a child process is not enough either. Some damage, such as in the free
 * lists, does not affect reads but crashes or corrupts a later commit.
 *
 * The file begins with two meta pages. Each has a page header, magic u32, format u32, two addresses, the
 * records of the two trees, the last page number and the transaction id. Flags must match exactly, since one
 * more bit would make LMDB decrypt the pages.
 */

import { readSync } from "node:fs";
import { access, constants, open } from "node:fs/promises";
import { FatalError } from "../../base/errors.ts";
import { storeCorrupt } from "../messages/format/segment-format.ts";

/** LMDB stores the numbers of pages and transactions as `size_t`, so its layout depends on the system. */
const WORD_BYTES = process.arch === "arm" ? 4 : 8;
const headerBytes = (wordBytes: number): number => 2 * wordBytes + 8;
const HEADER_BYTES = headerBytes(WORD_BYTES);

const MAGIC = 0xbeef_c0de;
const FORMAT = 2;
const MAGIC_AT = HEADER_BYTES;
const FORMAT_AT = MAGIC_AT + 4;
const META_PAGE = 8;
/**
 * The size of a tree's record in a meta page: the page size u32, flags u16, depth u16, four counts and the
 * root page.
 */
const TREE_BYTES = 8 + 5 * WORD_BYTES;
const FREE_TREE_AT = FORMAT_AT + 4 + 2 * WORD_BYTES;
const ENTRIES_TREE_AT = FREE_TREE_AT + TREE_BYTES;
const PAGE_BYTES_AT = FREE_TREE_AT;
/**
 * The expected flags of the two trees in a meta page. The tree of free pages has integer keys (8), and the
 * tree of entries has no flags.
 */
const FLAGS = [
  { at: FREE_TREE_AT + 4, flags: 8 },
  { at: ENTRIES_TREE_AT + 4, flags: 0 },
] as const;
const FREE_ROOT_AT = FREE_TREE_AT + TREE_BYTES - WORD_BYTES;
const ENTRIES_ROOT_AT = FREE_ROOT_AT + TREE_BYTES;
const LAST_PAGE_AT = ENTRIES_TREE_AT + TREE_BYTES;
const TRANSACTION_AT = LAST_PAGE_AT + WORD_BYTES;
const META_BYTES = TRANSACTION_AT + WORD_BYTES;
const PAGE_BYTES_MAX = 65_536;

function wordAt(bytes: Buffer, at: number): bigint {
  return WORD_BYTES === 8 ? bytes.readBigUInt64LE(at) : BigInt(bytes.readUInt32LE(at));
}

/**
 * Throws `store_version` if the file was written on a system with another word size, such as a 32-bit
 * Raspberry Pi. Such a file is not damaged, so the operator must not be told to discard it.
 */
function refuseOtherSystem(path: string, meta: Buffer): void {
  const otherBytes = WORD_BYTES === 8 ? 4 : 8;
  const at = headerBytes(otherBytes);
  if (meta.readUInt32LE(at) !== MAGIC || meta.readUInt32LE(at + 4) !== FORMAT) return;
  throw new FatalError(
    "store_version",
    `${path} was written on a system of ${8 * otherBytes} bits, and this one has ${8 * WORD_BYTES}. Run "jangada backup" on such a system, and "jangada restore" here`,
  );
}

/**
 * Validates an LMDB data file, if it exists. Throws `FatalError` `store_corrupt` if it is damaged. System
 * errors are passed on unchanged.
 */
export async function checkLmdbFile(path: string): Promise<void> {
  const isThere = await access(path).then(
    () => true,
    () => false,
  );
  if (!isThere) return;
  await access(path, constants.R_OK | constants.W_OK);
  await using file = await open(path, "r");
  const { size } = await file.stat();
  // A crash may leave an empty file, which LMDB initialises again.
  if (size === 0) return;
  const bytes = Buffer.alloc(PAGE_BYTES_MAX + META_BYTES);
  await file.read(bytes, 0, bytes.length, 0);
  refuseOtherSystem(path, bytes);
  const pageBytes = bytes.readUInt32LE(PAGE_BYTES_AT);
  const isPageSize = pageBytes >= 256 && pageBytes <= PAGE_BYTES_MAX;
  const first = bytes;
  const second = bytes.subarray(pageBytes);
  if (!isPageSize || !isMeta(first, 0) || !isMeta(second, 1))
    throw storeCorrupt(path, "its first pages are damaged, or this is no LMDB file");
  if (second.readUInt32LE(PAGE_BYTES_AT) !== pageBytes)
    throw storeCorrupt(path, "its first pages do not agree");
  const newest = wordAt(first, TRANSACTION_AT) >= wordAt(second, TRANSACTION_AT) ? first : second;
  const count = Number(wordAt(newest, LAST_PAGE_AT)) + 1;
  const present = Math.floor(size / pageBytes);
  const cutShort = `the file has ${size} bytes where ${count * pageBytes} were committed`;
  const pages = new LmdbPages(count, present);
  const damage = damageOfTrees(file.fd, newest, pageBytes, pages);
  if (!pages.lacksOnlyFree)
    throw storeCorrupt(path, damage === null ? cutShort : `${cutShort}, and ${damage}`);
  if (damage !== null) throw storeCorrupt(path, damage);
}

/**
 * Validates the tree of entries and the tree of free lists, and checks that no free list contains a page in
 * use. Returns a description of the damage, or `null`.
 */
function damageOfTrees(file: number, meta: Buffer, pageBytes: number, pages: LmdbPages): string | null {
  const whole = { file, pageBytes, pages, transaction: wordAt(meta, TRANSACTION_AT) };
  const entries = {
    ...whole,
    root: wordAt(meta, ENTRIES_ROOT_AT),
    childrenMin: 2,
    isKeyBytes: (bytes: number) => bytes > 0,
    compareKeys: compareBytes,
    onValue: null,
  };
  const lists: Buffer[] = [];
  const onValue = (list: Buffer): number => lists.push(Buffer.from(list));
  const root = wordAt(meta, FREE_ROOT_AT);
  const isKeyBytes = (bytes: number): boolean => bytes === WORD_BYTES;
  const compareKeys = (a: PageKey, b: PageKey): number =>
    Number(wordAt(a.page, a.start) - wordAt(b.page, b.start));
  const free = { ...whole, root, childrenMin: 1, isKeyBytes, compareKeys, onValue };
  const damage = damageOf(entries) ?? damageOf(free);
  if (damage !== null) return damage;
  return lists.every((list) => pages.takeFree(list)) ? null : "a page that is in use counts as free";
}

/**
 * Returns whether a transaction id is valid for meta page `number`. Transactions alternate between the two
 * meta pages, and both have id 0 before the first commit.
 */
function belongsOnPage(transaction: bigint, number: number): boolean {
  return transaction === 0n || Number(transaction % 2n) === number;
}

function isMeta(page: Buffer, number: number): boolean {
  return (
    Number(wordAt(page, 0)) === number &&
    page.readUInt16LE(KIND_AT) === META_PAGE &&
    page.readUInt32LE(MAGIC_AT) === MAGIC &&
    page.readUInt32LE(FORMAT_AT) === FORMAT &&
    FLAGS.every(({ at, flags }) => page.readUInt16LE(at) === flags) &&
    belongsOnPage(wordAt(page, TRANSACTION_AT), number)
  );
}

const PAGE_TRANSACTION_AT = WORD_BYTES;
/** The offset of the page type (branch, leaf, overflow or meta) in a page header. */
const KIND_AT = HEADER_BYTES - 6;
const LOWER_AT = HEADER_BYTES - 4;
const UPPER_AT = HEADER_BYTES - 2;
const BRANCH = 1;
const LEAF = 2;
const OVERFLOW = 4;
const NODE_BYTES = 8;
/** The size of a reference to an overflow value: its first page, transaction and number of pages. */
const REFERENCE_BYTES = 3 * WORD_BYTES;
const REFERENCE_PAGES_AT = 2 * WORD_BYTES;
const BIG_VALUE = 1;
const NO_PAGE = BigInt.asUintN(8 * WORD_BYTES, -1n);
const DEPTH_MAX = 32;

interface LmdbTree {
  /**
   * The descriptor of the LMDB file. It is read synchronously, which is faster than awaiting each page.
   * Blocking is harmless, because the node is not serving clients yet.
   */
  readonly file: number;
  readonly pageBytes: number;
  readonly root: bigint;
  /**
   * The id of the last committed LMDB transaction. A page stamped with a higher id is corrupt. LMDB would
   * take it for an uncommitted page, and modify it in place instead of copying it.
   */
  readonly transaction: bigint;
  readonly pages: LmdbPages;
  /**
   * The fewest children that a valid branch page of this B-tree can have. It is 2 for the tree of keys and
   * values, where fewer would fail an assertion in LMDB, and 1 for the tree of free pages.
   */
  readonly childrenMin: number;
  /**
   * Whether a key length is valid: free lists are keyed by transaction number, and entries have no empty key.
   */
  readonly isKeyBytes: (bytes: number) => boolean;
  /** Compares two keys in the tree's sort order. Called only with keys of a valid length. */
  readonly compareKeys: (a: PageKey, b: PageKey) => number;
  /**
   * Called with each value stored in the B-tree while the tree is validated. The buffer is valid only during
   * the call.
   */
  readonly onValue: ((value: Buffer) => void) | null;
}

/**
 * Validates all pages of a B-tree in an LMDB file. Returns a description of the first damage found, or `null`
 * if the tree is intact.
 */
function damageOf(tree: LmdbTree): string | null {
  return tree.root === NO_PAGE
    ? null
    : damageAt(tree, Number(tree.root), { depth: 1, low: null, high: null });
}

/**
 * The depth of a page in its tree, and the bounds on its keys: at least `low` and below `high`. `null` means
 * unbounded.
 */
interface PageBounds {
  readonly depth: number;
  readonly low: PageKey | null;
  readonly high: PageKey | null;
}

/** The place of a key in its page. Creating a `Buffer` for each key would take most of the check's time. */
interface PageKey {
  readonly page: Buffer;
  readonly start: number;
  readonly length: number;
}

function compareBytes(a: PageKey, b: PageKey): number {
  for (let i = 0; i < a.length && i < b.length; i += 1) {
    const order = (a.page[a.start + i] ?? 0) - (b.page[b.start + i] ?? 0);
    if (order !== 0) return order;
  }
  return a.length - b.length;
}

function damageAt(tree: LmdbTree, number: number, place: PageBounds): string | null {
  const { file, pageBytes, pages, childrenMin } = tree;
  if (!pages.take(number, 1) || place.depth > DEPTH_MAX)
    return `there is no page ${number}, or it is used twice`;
  const page = Buffer.allocUnsafe(pageBytes);
  readSync(file, page, 0, pageBytes, number * pageBytes);
  // Require exactly `BRANCH` or `LEAF`, because any additional flag would make LMDB assume another page
  // layout.
  const kind = page.readUInt16LE(KIND_AT);
  if (!isPage(tree, page, number) || (kind !== BRANCH && kind !== LEAF)) {
    return `page ${number} is damaged`;
  }
  const lower = page.readUInt16LE(LOWER_AT);
  const upper = page.readUInt16LE(UPPER_AT);
  const nodesMin = kind === BRANCH ? childrenMin : 1;
  if (lower % 2 !== 0 || lower < 2 * nodesMin || upper < lower || upper > pageBytes - HEADER_BYTES) {
    return damaged(page);
  }
  const nodes = nodesOf(page, lower, upper, kind);
  if (nodes === null) return damaged(page);
  const keys = keysOf(tree, page, nodes, kind);
  if (keys === null || !areOrdered(tree, keys, place)) return damaged(page);
  for (const [i, node] of nodes.entries()) {
    const below = { depth: place.depth + 1, low: keys[i] ?? place.low, high: keys[i + 1] ?? place.high };
    const damage = kind === BRANCH ? damageBelow(tree, page, node, below) : damageOfLeaf(tree, page, node);
    if (damage !== null) return damage;
  }
  return null;
}

/**
 * Returns the offsets of a page's nodes in key order, or `null` if the nodes do not fill the page's used
 * space exactly.
 */
function nodesOf(page: Buffer, lower: number, upper: number, kind: number): readonly number[] | null {
  const nodes: number[] = [];
  for (let at = HEADER_BYTES; at < HEADER_BYTES + lower; at += 2)
    nodes.push(HEADER_BYTES + page.readUInt16LE(at));
  let end = HEADER_BYTES + upper;
  for (const node of [...nodes].sort((a, b) => a - b)) {
    if (node !== end || node + NODE_BYTES > page.length) return null;
    const bytes = NODE_BYTES + page.readUInt16LE(node + 6) + (kind === BRANCH ? 0 : heldBytes(page, node));
    end = node + bytes + (bytes % 2);
  }
  return end === page.length ? nodes : null;
}

/**
 * Returns the bytes that a node's value occupies in its page. For an overflow value, that is only the
 * reference.
 */
function heldBytes(page: Buffer, node: number): number {
  return page.readUInt16LE(node + 4) === BIG_VALUE ? REFERENCE_BYTES : sizeOf(page, node);
}

/**
 * Returns the page's keys, or `null` if one has an invalid length. A branch's first key is `null`, since LMDB
 * ignores it.
 */
function keysOf(
  tree: LmdbTree,
  page: Buffer,
  nodes: readonly number[],
  kind: number,
): readonly (PageKey | null)[] | null {
  const keys: (PageKey | null)[] = [];
  for (const [i, node] of nodes.entries()) {
    const bytes = page.readUInt16LE(node + 6);
    const isFree = kind === BRANCH && i === 0;
    if (!isFree && !tree.isKeyBytes(bytes)) return null;
    keys.push(isFree ? null : { page, start: node + NODE_BYTES, length: bytes });
  }
  return keys;
}

function areOrdered(
  { compareKeys }: LmdbTree,
  keys: readonly (PageKey | null)[],
  place: PageBounds,
): boolean {
  let { low } = place;
  let isFirst = true;
  for (const key of keys) {
    if (key === null) continue;
    const order = low === null ? 1 : compareKeys(key, low);
    // The keys of a B-tree page must be strictly ascending. The first is compared with the lower bound from
    // the parent page, which it may equal.
    if (order < 0 || (order === 0 && !isFirst)) return false;
    low = key;
    isFirst = false;
  }
  return low === null || place.high === null || compareKeys(low, place.high) < 0;
}

function isPage({ transaction }: LmdbTree, head: Buffer, number: number): boolean {
  return Number(wordAt(head, 0)) === number && wordAt(head, PAGE_TRANSACTION_AT) <= transaction;
}

/** Returns the error text for a damaged page. The caller must have verified the page number in its header. */
function damaged(page: Buffer): string {
  return `page ${wordAt(page, 0)} is damaged`;
}

function damageBelow(tree: LmdbTree, page: Buffer, node: number, place: PageBounds): string | null {
  const high = WORD_BYTES === 8 ? page.readUInt16LE(node + 4) : 0;
  return damageAt(tree, sizeOf(page, node) + high * 0x1_0000_0000, place);
}

function damageOfLeaf(tree: LmdbTree, page: Buffer, node: number): string | null {
  const flags = page.readUInt16LE(node + 4);
  // Other flags mark sub-databases and duplicate keys, which the store never uses.
  if (flags !== 0 && flags !== BIG_VALUE) return damaged(page);
  const begin = node + NODE_BYTES + page.readUInt16LE(node + 6);
  const size = sizeOf(page, node);
  if (flags === BIG_VALUE) return damageOfBig(tree, page.subarray(begin), size);
  tree.onValue?.(page.subarray(begin, begin + size));
  return null;
}

function sizeOf(page: Buffer, node: number): number {
  return page.readUInt16LE(node) + page.readUInt16LE(node + 2) * 0x1_0000;
}

/**
 * Validates an overflow value, whose first page and reference must agree on the number of pages. Returns a
 * description of the damage, or `null`.
 */
function damageOfBig(tree: LmdbTree, reference: Buffer, size: number): string | null {
  const { file, pageBytes, pages, onValue } = tree;
  const number = Number(wordAt(reference, 0));
  const damage = `page ${number} is damaged`;
  if (!pages.has(number)) return damage;
  const head = Buffer.alloc(HEADER_BYTES);
  readSync(file, head, 0, HEADER_BYTES, number * pageBytes);
  const count = head.readUInt32LE(LOWER_AT);
  const isSaid = Number(wordAt(reference, REFERENCE_PAGES_AT)) === count;
  const isValid = isSaid && isPage(tree, head, number) && head.readUInt16LE(KIND_AT) === OVERFLOW;
  if (!isValid || count * pageBytes < HEADER_BYTES + size || !pages.take(number, count)) return damage;
  if (onValue === null) return null;
  const value = Buffer.allocUnsafe(size);
  readSync(file, value, 0, size, number * pageBytes + HEADER_BYTES);
  onValue(value);
  return null;
}

/** Pages 0 and 1 are the meta pages. */
const PAGES_FIRST = 2;

/**
 * Tracks the use of an LMDB file's pages while its trees are validated, to check that no page is used twice.
 * LMDB trusts its free lists, and would overwrite a live page that they contain.
 *
 * A valid page also has its own number, a valid kind, a committed transaction, and nodes that exactly fill
 * its used space. Its keys are sorted and within the bounds of the parent branch.
 *
 *     page   number word | transaction word | padding u16 | kind u16 |
 *            start and end of free space, u16 each | node offsets, u16 each
 *     node   value size u32 | flags u16 | key size u16 | key | value
 *
 * Offsets count from the end of the page header. In a branch, a node's value size holds the child's page
 * number. With 64-bit words, its flags hold the upper part of that number.
 */
export class LmdbPages {
  readonly #count: number;
  readonly #present: number;
  /** One byte for each page that the file contains. */
  readonly #isTaken: Uint8Array;
  /** The free pages beyond the end of the file. They are kept as ranges, because a corrupt `count` can be huge. */
  readonly #absent: { readonly first: number; readonly end: number }[] = [];

  /**
   * Starts tracking which pages of an LMDB file are in use. `count` is the number of pages according to the
   * last commit. `present` is the number that the file really contains, which can be lower.
   */
  constructor(count: number, present: number) {
    this.#count = count;
    this.#present = Math.min(count, present);
    this.#isTaken = new Uint8Array(this.#present).fill(1, 0, PAGES_FIRST);
  }

  /**
   * Whether every page that is missing from the end of the LMDB file is listed as free exactly once, so that no
   * data is lost. Valid only after all free lists have been passed to `takeFree`.
   *
   * An intact file can be shorter than its recorded page count, because LMDB never writes a page that one
   * transaction both allocated and freed.
   */
  get lacksOnlyFree(): boolean {
    let next = Math.max(this.#present, PAGES_FIRST);
    for (const { first, end } of this.#absent.toSorted((a, b) => a.first - b.first)) {
      if (first !== next) return false;
      next = end;
    }
    return next === this.#count;
  }

  /** Whether the page is in the file. */
  has(number: number): boolean {
    return Number.isSafeInteger(number) && number >= PAGES_FIRST && number < this.#present;
  }

  /** Marks a run of pages as used. Returns false if a page is out of range or used already. */
  take(first: number, count: number): boolean {
    return this.has(first + count - 1) && this.#mark(first, count);
  }

  #mark(first: number, count: number): boolean {
    const end = first + count;
    if (count < 1 || first < PAGES_FIRST || end > this.#count) return false;
    if (end > this.#present) this.#absent.push({ first: Math.max(first, this.#present), end });
    const isFree = this.#isTaken.subarray(first, end).every((taken) => taken === 0);
    this.#isTaken.fill(1, first, end);
    return isFree;
  }

  /**
   * Records the pages in one of LMDB's lists of free pages as accounted for. Returns false if the list is
   * malformed, or names a page of the file that was already seen elsewhere.
   *
   * The list consists of signed machine words, starting with its length. A positive entry is a page number,
   * and 0 is unused. A negative entry starts a range: `-3, 10` means pages 10 to 12.
   */
  takeFree(list: Buffer): boolean {
    if (list.length < WORD_BYTES || list.length % WORD_BYTES !== 0) return false;
    const at = (place: number): number =>
      Number(BigInt.asIntN(8 * WORD_BYTES, wordAt(list, place * WORD_BYTES)));
    const last = at(0);
    if (last < 0 || last > list.length / WORD_BYTES - 1) return false;
    for (let place = 1; place <= last; place += 1) {
      const entry = at(place);
      if (entry > 0 && !this.#mark(entry, 1)) return false;
      if (entry >= 0) continue;
      place += 1;
      if (place > last || !this.#mark(at(place), -entry)) return false;
    }
    return true;
  }
}
