/** Shows a payload that is a raster image. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { nameOfRaster, type Raster } from "../../../../src/base/readings/raster.ts";
import type { Stored } from "./pages.ts";
import { bytesOf } from "./stored.ts";

function base64Of(message: Stored, { base64At }: Raster): string {
  if (base64At !== null) return message.payload?.slice(base64At) ?? "";
  // The node normally sends an image payload as base64. If the image's bytes happen to be valid UTF-8, it
  // sends plain text instead, which must be converted to base64 here.
  return (
    message.payloadBase64 ?? btoa(Array.from(bytesOf(message), (byte) => String.fromCharCode(byte)).join(""))
  );
}

interface PictureProps {
  readonly message: Stored;
  readonly raster: Raster;
  /** The fallback content to show if the browser cannot decode the image. */
  readonly children: VNode;
}

export function Picture({ message, raster, children }: PictureProps): VNode {
  const [brokenId, setBrokenId] = useState("");
  const source = useMemo(
    () => `data:image/${raster.format};base64,${base64Of(message, raster)}`,
    [message, raster],
  );
  const name = nameOfRaster(raster.format);
  if (brokenId !== message.id) return <img src={source} alt={name} onError={() => setBrokenId(message.id)} />;
  return (
    <>
      <p class="hint">The browser cannot read this {name}.</p>
      {children}
    </>
  );
}
