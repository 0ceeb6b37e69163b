// Bundles src/ into dist/, which the master embeds. With --check, fails if dist/ is out of date.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { buildSync } from "esbuild";

const COMPRESSED_BYTES_MAX = 300_000;

const { outputFiles } = buildSync({
  entryPoints: ["src/app.tsx"],
  outdir: "dist",
  bundle: true,
  minify: true,
  write: false,
  target: "es2022",
  banner: { js: "/* Includes third-party libraries: see licenses.txt */" },
});
const libraries = Object.keys(JSON.parse(readFileSync("package.json")).dependencies);
// The headless package of xterm.js lacks the license file that its sibling has.
const license = (name) => readFileSync(`node_modules/${name.replace("@xterm/headless", "@xterm/xterm")}/LICENSE`);
const assets = [
  ...outputFiles.map((file) => [basename(file.path), file.text]),
  ...["index.html", "icon.svg"].map((name) => [name, readFileSync(`src/${name}`, "utf8")]),
  ["licenses.txt", libraries.map((name) => `${name}\n\n${license(name)}`).join("\n\n")],
];

let bytes = 0;
for (const [name, text] of assets) {
  const path = `dist/${name}.gz`;
  if (!process.argv.includes("--check")) writeFileSync(path, gzipSync(text, { level: 9 }));
  const stored = readFileSync(path);
  // Compressed bytes vary with the zlib version, so compare the content.
  assert(gunzipSync(stored).toString() === text, `${path} does not match the source; run npm run build`);
  bytes += stored.length;
}
assert(bytes <= COMPRESSED_BYTES_MAX, `the assets exceed ${COMPRESSED_BYTES_MAX} bytes`);
console.log(`${bytes} bytes compressed`);
