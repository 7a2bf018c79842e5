"""The files of `crdtmesh table`: CSV and JSON Lines. The readers take text, and do no I/O."""
