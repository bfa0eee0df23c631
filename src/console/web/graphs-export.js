// Adds a PNG download next to the SVG download of a graph.
"use strict";
(() => {
  /** Renders the linked SVG in the browser and downloads it as a PNG. @param {HTMLAnchorElement} link */
  const savePng = async (link) => {
    const image = new Image(), canvas = document.createElement("canvas");
    try {
      await new Promise((resolve, reject) => { image.onload = resolve; image.onerror = reject; image.src = link.href; });
      // Double the resolution, so that the image is also sharp in print.
      canvas.width = image.naturalWidth * 2;
      canvas.height = image.naturalHeight * 2;
      canvas.getContext("2d")?.drawImage(image, 0, 0, canvas.width, canvas.height);
      /** @type {Blob | null} */
      const file = await new Promise((resolve) => canvas.toBlob(resolve, "image/png"));
      if (!file) throw new Error("PNG encoding failed");
      const save = document.createElement("a");
      save.href = URL.createObjectURL(file);
      save.download = link.download;
      save.click();
      setTimeout(() => URL.revokeObjectURL(save.href), 60_000);
    } catch { link.textContent = tr("Cannot export the graph as PNG. Save it as SVG instead."); }
  };
  const addLinks = () => {
    for (const link of document.querySelectorAll("a[download$='.svg']:not(:has(+ a[download$='.png']))")) {
      if (!(link instanceof HTMLAnchorElement)) continue;
      const png = document.createElement("a");
      png.href = link.href;
      png.download = link.download.replace(/svg$/, "png");
      png.textContent = tr("Save as PNG");
      png.addEventListener("click", (e) => { e.preventDefault(); savePng(png); });
      link.after(png);
    }
  };

  addLinks();
  document.addEventListener("live-updated", addLinks);
})();
