// Measures the service graph as the browser has drawn it, and returns a description of each defect.
() => {
  const STEP_PX = 2;
  const TOUCHING_PX = 3;
  const LABEL_TO_ARROW_PX = 6;
  const defects = [];

  const pointsOf = (path) => {
    const length = path.getTotalLength();
    const count = Math.ceil(length / STEP_PX);
    const matrix = path.getScreenCTM();
    return Array.from({ length: count + 1 }, (_, index) => path.getPointAtLength((length * index) / count).matrixTransform(matrix));
  };
  const distance = (point, box) =>
    Math.hypot(Math.max(box.left - point.x, 0, point.x - box.right), Math.max(box.top - point.y, 0, point.y - box.bottom));
  const isInside = (point, box) => box.left + 1 < point.x && point.x < box.right - 1 && box.top < point.y && point.y < box.bottom;
  const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  const pairs = (items) => items.flatMap((first, index) => items.slice(index + 1).map((second) => [first, second]));
  const boxOf = (service) => document.getElementById(`node-${service}`).getBoundingClientRect();

  const nodes = [...document.querySelectorAll(".node")];
  const boxes = nodes.map((node) => ({ name: `the box ${node.id}`, box: node.getBoundingClientRect() }));
  const arrows = [];
  const labels = [];

  for (const call of document.querySelectorAll(".call")) {
    const { caller, callee } = call.dataset;
    const path = call.querySelector(".edge");
    const arrow = { name: `the arrow from ${caller} to ${callee}`, points: pointsOf(path) };
    arrows.push(arrow);

    const ends = [arrow.points[0], arrow.points.at(-1)];
    const [tail, head] = path.hasAttribute("marker-start") ? ends.reverse() : ends;
    if (distance(tail, boxOf(caller)) > 1 || distance(head, boxOf(callee)) > 1) defects.push(`${arrow.name} does not connect them`);

    const drawing = call.closest(".graph").getBoundingClientRect();
    if (arrow.points.some(({ y }) => y < drawing.top || y > drawing.bottom)) defects.push(`${arrow.name} is cut off`);

    const label = call.querySelector(".edge-label");
    if (label) labels.push({ name: `the label of ${arrow.name}`, box: label.getBoundingClientRect(), arrow });
  }

  for (const [first, second] of pairs(arrows)) {
    const touches = (a) => second.points.some((b) => Math.hypot(a.x - b.x, a.y - b.y) < TOUCHING_PX);
    if (first.points.some(touches)) defects.push(`${first.name} crosses ${second.name}`);
  }

  for (const [first, second] of pairs([...boxes, ...labels])) {
    if (overlap(first.box, second.box)) defects.push(`${first.name} is on ${second.name}`);
  }

  for (const arrow of arrows) {
    for (const { name, box } of [...boxes, ...labels]) {
      if (arrow.points.some((point) => isInside(point, box))) defects.push(`${arrow.name} passes through ${name}`);
    }
  }

  for (const label of labels) {
    const beside = arrows.filter((arrow) => arrow.points.some((point) => distance(point, label.box) < LABEL_TO_ARROW_PX));
    if (beside.length !== 1 || beside[0] !== label.arrow) defects.push(`${label.name} is not beside that arrow alone`);
  }

  const region = document.querySelector(".graph").parentElement;
  for (const { name, box } of boxes) {
    if (box.left + region.scrollLeft < region.getBoundingClientRect().left) defects.push(`scrolling cannot reach ${name}`);
  }
  for (const node of nodes) {
    if (node.scrollWidth > node.clientWidth) defects.push(`the contents of ${node.id} overflow`);
  }

  return defects;
}
