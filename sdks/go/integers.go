package crdtmesh

// This file keeps the digits of a large integer that is read into an `any`, which encoding/json would make a float64.

import (
	"bytes"
	"encoding/json"
	"math/big"
	"reflect"
)

const (
	// exactFloatMax is the largest integer up to which a float64 holds every integer.
	exactFloatMax       = 1 << 53
	exactFloatMaxDigits = 16
)

// unmarshalExact is like json.Unmarshal, but an `any` gets the result of exactNumber.
func unmarshalExact(text []byte, target any) error {
	if target == nil || !hasLongNumber(text) || !contentsOf(reflect.TypeOf(target)).interfaces || !json.Valid(text) {
		return json.Unmarshal(text, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(target); err != nil {
		return err
	}
	return replaceNumbers(reflect.ValueOf(target))
}

// hasLongNumber reports whether text may have an integer beyond exactFloatMax.
func hasLongNumber(text []byte) bool {
	digits := 0
	for _, char := range text {
		if char < '0' || char > '9' {
			digits = 0
		} else if digits++; digits == exactFloatMaxDigits {
			return true
		}
	}
	return false
}

// exactNumber returns an integer beyond exactFloatMax as an int64, and any other number as a float64. Beyond int64, an
// integer is a *big.Int, unless it is how encoding/json writes a float64.
func exactNumber(number json.Number) (any, error) {
	if integer, err := number.Int64(); err == nil && (integer > exactFloatMax || integer < -exactFloatMax) {
		return integer, nil
	}
	float, err := number.Float64()
	if written, _ := json.Marshal(float); len(number) > exactFloatMaxDigits && string(written) != number.String() {
		if integer, isInteger := new(big.Int).SetString(number.String(), 10); isInteger {
			return integer, nil
		}
	}
	return float, err
}

// replaceNumbers applies exactNumber to each json.Number that the decoder has put into an interface.
func replaceNumbers(value reflect.Value) error {
	if !value.IsValid() || !contentsOf(value.Type()).interfaces || readsItself(value.Type()) {
		return nil
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !value.CanSet() || value.IsNil() || value.Elem().Type() != reflect.TypeFor[json.Number]() {
			return replaceNumbers(value.Elem())
		}
		number, err := exactNumber(json.Number(value.Elem().String()))
		value.Set(reflect.ValueOf(number))
		return err
	case reflect.Map:
		return replaceNumbersInMap(value)
	case reflect.Struct:
		if entries := fallbackMap(value); entries.IsValid() {
			if err := replaceNumbersInMap(entries); err != nil {
				return err
			}
		}
	}
	for key, part := range partsOf(value) {
		if value.Kind() == reflect.Struct && isEntry(value.Type(), key) {
			continue
		}
		if err := replaceNumbers(part); err != nil {
			return err
		}
	}
	return nil
}

func replaceNumbersInMap(value reflect.Value) error {
	item := reflect.New(value.Type().Elem()).Elem() // the items of a map cannot be set in place
	for key, held := range value.Seq2() {
		item.Set(held)
		if err := replaceNumbers(item); err != nil {
			return err
		}
		value.SetMapIndex(key, item)
	}
	return nil
}
