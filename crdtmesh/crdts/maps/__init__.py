"""Maps whose values are other CRDTs (Almeida, Shoker, Baquero 2018, section 7.5). Read `nested` first."""
