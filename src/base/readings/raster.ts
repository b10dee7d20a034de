/**
 * Pure functions that detect raster images by their magic bytes. The declared content type is not trusted,
 * and SVG is excluded because it can contain scripts.
 */

export const RASTER_FORMATS = ["jpeg", "png", "gif", "webp", "avif", "bmp"] as const;
export type RasterFormat = (typeof RASTER_FORMATS)[number];

/** The magic bytes of each image format, as patterns over the hex-encoded start of the payload. */
const SIGNATURES: Readonly<Record<RasterFormat, RegExp>> = {
  jpeg: /^ffd8ff/,
  png: /^89504e470d0a1a0a/,
  gif: /^474946383[79]61/,
  webp: /^52494646.{8}57454250/,
  avif: /^0000.{4}66747970617669(?:66|73)/,
  bmp: /^424d.{8}0{8}.{10}0{6}/,
};
const SIGNATURE_BYTES = 18;
/**
 * Matches the start of a base64 payload or data URL, which some cameras send instead of binary. The capture
 * group contains the encoded magic bytes.
 */
const BASE64 = /^(?:data:image\/[a-z]{3,4};base64,)?([A-Za-z0-9+/]{24})/;
const START_BYTES = 48;

export interface Raster {
  readonly format: RasterFormat;
  /** The offset at which the base64 data begins in the payload, or `null` if the payload is binary. */
  readonly base64At: number | null;
}

function formatOf(latin1: string): RasterFormat | undefined {
  const hex = Array.from(latin1.slice(0, SIGNATURE_BYTES), (one) =>
    one.charCodeAt(0).toString(16).padStart(2, "0"),
  ).join("");
  return RASTER_FORMATS.find((format) => SIGNATURES[format].test(hex));
}

export function rasterOf(payload: Uint8Array): Raster | null {
  const start = String.fromCharCode(...payload.subarray(0, START_BYTES));
  const [matched = "", encoded] = BASE64.exec(start) ?? [];
  const format = formatOf(encoded === undefined ? start : atob(encoded));
  if (format === undefined) return null;
  return { format, base64At: encoded === undefined ? null : matched.length - encoded.length };
}

export const nameOfRaster = (format: RasterFormat): string => `${format.toUpperCase()} image`;
