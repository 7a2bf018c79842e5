"""Small example applications, shipped in the wheel as `crdtmesh.examples`."""
