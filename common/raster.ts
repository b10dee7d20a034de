/** Knows a raster image by its first bytes. A declared type is not trusted, and SVG, which can hold a script, is never one. Pure. */

export const RASTER_FORMATS = ["jpeg", "png", "gif", "webp", "avif", "bmp"] as const;
export type RasterFormat = (typeof RASTER_FORMATS)[number];

/** In hex. */
const SIGNATURES: Readonly<Record<RasterFormat, RegExp>> = {
  jpeg: /^ffd8ff/,
  png: /^89504e470d0a1a0a/,
  gif: /^474946383[79]61/,
  webp: /^52494646.{8}57454250/,
  avif: /^0000.{4}66747970617669(?:66|73)/,
  bmp: /^424d.{8}0{8}.{10}0{6}/,
};
const SIGNATURE_BYTES = 18;
/** Some cameras send their picture as text. The group has the signature. */
const BASE64 = /^(?:data:image\/[a-z]{3,4};base64,)?([A-Za-z0-9+/]{24})/;
const START_BYTES = 48;

export interface Raster {
  readonly format: RasterFormat;
  /** Where the base64 begins, if the payload is text. */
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
