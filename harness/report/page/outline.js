// Opens the finding that a link leads to. The page is complete without this script.
const openTarget = () => document.querySelector("details:target")?.setAttribute("open", "");
addEventListener("hashchange", openTarget);
addEventListener("load", openTarget);
// In a narrow window, a diagram starts scrolled to its fault.
const showFault = box => {
  const fault = box.querySelector(".sb-hit .sb-kind");
  if (fault) box.scrollLeft += Math.max(0, fault.getBoundingClientRect().right + 8 - box.getBoundingClientRect().right);
};
document.querySelectorAll(".lead .sb-scroll").forEach(showFault);
for (const group of document.querySelectorAll(".group")) group.addEventListener("toggle", () => group.querySelectorAll(".sb-scroll").forEach(showFault));
