/** `npm test` takes a small sample wherever a test tries many seeds, places or inputs; with THOROUGH=1 it takes a large one. */
export function sample<Size>(quick: Size, thorough: Size): Size {
  return process.env["THOROUGH"] ? thorough : quick;
}
