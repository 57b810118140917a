// Writes one object of each kind in kinds.go, with every field set, as protobuf and as JSON.
// kubernetes_objects.py generates kinds.go and runs this program.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Each value contains a new number, so that a test notices two fields that are swapped.
var number int

// special returns a value for a type that has its own JSON form, or nil for any other type.
func special(zero any) any {
	moment := time.Unix(1_700_000_000+int64(number), 123_456_000)
	document := fmt.Appendf(nil, `{"f:size":{},"sizes":[%d,"large",true]}`, number)
	switch zero.(type) {
	case meta.TypeMeta:
		return zero // The protobuf form has it only in the envelope.
	case meta.Time:
		return meta.NewTime(moment)
	case meta.MicroTime:
		return meta.NewMicroTime(moment)
	case meta.FieldsV1:
		return meta.FieldsV1{Raw: document}
	case runtime.RawExtension:
		return runtime.RawExtension{Raw: document}
	case resource.Quantity:
		return resource.MustParse(fmt.Sprintf("%dMi", number))
	case intstr.IntOrString:
		if number%2 == 0 {
			return intstr.FromInt(number)
		}
		return intstr.FromString(fmt.Sprintf("%d%%", number))
	case []byte:
		return []byte{0, 0xff, byte(number)}
	}
	return nil
}

func fill(value reflect.Value) reflect.Value {
	number++
	if own := special(value.Interface()); own != nil {
		value.Set(reflect.ValueOf(own))
		return value
	}
	kind := value.Type()
	filled := func(part reflect.Type) reflect.Value { return fill(reflect.New(part).Elem()) }
	switch kind.Kind() {
	case reflect.String:
		value.SetString(fmt.Sprintf("text-%d", number))
	case reflect.Bool:
		value.SetBool(true)
	case reflect.Int32, reflect.Int64:
		value.SetInt(int64(number * (1 - number%2*2))) // Odd numbers are negative.
	case reflect.Pointer:
		value.Set(filled(kind.Elem()).Addr())
	case reflect.Slice:
		value.Set(reflect.Append(value, filled(kind.Elem())))
		if kind.Elem().Kind() != reflect.Struct {
			value.Set(reflect.Append(value, filled(kind.Elem())))
		}
	case reflect.Map:
		value.Set(reflect.MakeMap(kind))
		value.SetMapIndex(filled(kind.Key()), filled(kind.Elem()))
	case reflect.Struct:
		for index := range value.NumField() {
			fill(value.Field(index))
		}
	default:
		panic(kind)
	}
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	for version, objects := range kinds {
		for _, object := range objects {
			number = 0
			value := fill(reflect.ValueOf(object).Elem())
			name := value.Type().Name()
			value.FieldByName("TypeMeta").Set(reflect.ValueOf(meta.TypeMeta{APIVersion: version, Kind: name}))
			var stored bytes.Buffer
			check(protobuf.NewSerializer(nil, nil).Encode(object, &stored))
			check(os.WriteFile("out/"+name+".pb", stored.Bytes(), 0o644))
			text, err := json.Marshal(object)
			check(err)
			check(os.WriteFile("out/"+name+".json", text, 0o644))
		}
	}
}
