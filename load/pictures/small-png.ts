/** Re-encodes a screenshot as a smaller PNG, with fewer shades and without row filters, which do not suit text. */
import { crc32, deflateSync } from "node:zlib";
import type { Page } from "playwright-core";

const SIGNATURE_BYTES = 8;
/** The byte range of a PNG's width and height. */
const SIZE = { start: 16, end: 24 } as const;
const SHADE_STEP = 10;
const RGB_OF_8_BITS = [8, 2, 0, 0, 0];

function chunk(type: string, data: Uint8Array): Buffer {
  const whole = Buffer.concat([Buffer.alloc(4), Buffer.from(type), data, Buffer.alloc(4)]);
  whole.writeUInt32BE(data.length);
  whole.writeUInt32BE(crc32(whole.subarray(4, -4)), whole.length - 4);
  return whole;
}

/** Returns the smaller PNG. It uses the browser page to decode the original. */
export async function smallPng(page: Page, png: Buffer): Promise<Buffer> {
  const rows: string = await page.evaluate(`(async () => {
    const image = Object.assign(new Image(), { src: "data:image/png;base64,${png.toString("base64")}" });
    await image.decode();
    const pen = new OffscreenCanvas(image.width, image.height).getContext("2d");
    pen.drawImage(image, 0, 0);
    const rounded = (shade) => 255 - ${SHADE_STEP} * Math.round((255 - shade) / ${SHADE_STEP});
    const rgbOf = (y) => pen.getImageData(0, y, image.width, 1).data.filter((_, at) => at % 4 < 3).map(rounded);
    return btoa(Array.from({ length: image.height }, (_, y) => String.fromCharCode(0, ...rgbOf(y))).join(""));
  })()`);
  return Buffer.concat([
    png.subarray(0, SIGNATURE_BYTES),
    chunk("IHDR", Buffer.from([...png.subarray(SIZE.start, SIZE.end), ...RGB_OF_8_BITS])),
    chunk("IDAT", deflateSync(Buffer.from(rows, "base64"), { level: 9 })),
    chunk("IEND", Buffer.alloc(0)),
  ]);
}
